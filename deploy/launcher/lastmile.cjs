#!/bin/sh
// 2>/dev/null; exec node -- "$0" "$@"
// The shell runs the line above, and Node skips it. deploy/build/command-header.ts explains why.
/** The `lastmile` command of the npm package and of a clone: builds the add-ons, and starts the program safely. */

const { existsSync } = require('node:fs');
const { join } = require('node:path');
const { REQUIRED_NODE, requireNode } = require('./node.cjs');

/** The commands that load a PKCS#11 module. The others work without a compiler. */
const NEED_ADDON = ['serve', 'demo', 'init', 'doctor'];
const FORWARDED = /** @type {const} */ (['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGUSR2']);

/** @param {string[]} args */
function launch(args) {
  const node = process.execPath;
  const sources = join(__dirname, '../../broker/main.ts');
  const program = existsSync(sources) ? sources : join(__dirname, '../../dist/broker/main.js');
  if (NEED_ADDON.includes(args[0] ?? '') && !args.includes('--help') && !args.includes('-h')) {
    require('./addon.cjs').ensureAddon();
  }
  // An installation that skipped its scripts has not made this check.
  if (args[0] === 'upgrade') require('./npm-node.cjs').refuseNpmNode();

  // Cached code is not covered by the recorded software digest.
  const { NODE_COMPILE_CACHE: _, ...env } = process.env;
  // Without `--`, Node takes an argument such as `--env-file=x` for its own option, even after the program.
  const argv = ['--disable-sigusr1', '--', program, ...args];
  // Node closes inherited descriptors on exec. Keep those that arguments name, as a shell's `<(…)` does.
  const named = args.map((arg) => Number(/\/(?:dev|proc\/self)\/fd\/(\d{1,4})$/.exec(arg)?.[1] ?? 0));
  const last = Math.max(2, ...named.filter((fd) => existsSync(`/dev/fd/${fd}`)));
  // This does not return.
  if (last === 2) process.execve?.(node, [node, ...argv], env);

  // Listen first: a signal just after the spawn would otherwise end this process and orphan the program.
  for (const signal of FORWARDED) process.on(signal, () => child.kill(signal));
  // Without a listener, SIGUSR1 opens the inspector.
  process.on('SIGUSR1', () => undefined);
  const child = require('node:child_process').spawn(node, argv, {
    env: { ...env, LASTMILE_LAUNCHER_PID: String(process.pid) },
    stdio: Array.from({ length: last + 1 }, (_, fd) => (fd <= 2 || named.includes(fd) ? fd : 'ignore')),
  });
  child.on('error', fail).on('exit', (code, signal) => {
    process.exitCode = code ?? 1;
    if (signal !== null) process.removeAllListeners(signal).kill(process.pid, signal);
  });
}

/** @param {unknown} error */
function fail(error) {
  process.stderr.write(`lastmile: ${error instanceof Error ? error.message : error}\n`);
  process.exitCode = 1;
}

requireNode(REQUIRED_NODE);
try {
  launch(process.argv.slice(2));
} catch (error) {
  fail(error);
}
