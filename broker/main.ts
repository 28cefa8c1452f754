#!/bin/sh
// 2>/dev/null; exec node -- "$0" "$@"
// The shell runs the line above, and Node skips it. deploy/build/command-header.ts explains why.
/** The entry point of the `lastmile` command. */

import { inspect } from 'node:util';
import type { runCli } from './cli/program.ts';
import type { CliContext } from './cli/shared/context.ts';
import { standardError, standardOutput } from './common/fs/standard-streams.ts';
import { isStderrJournal, withPriority } from './common/telemetry/journal.ts';

const isJournal = isStderrJournal(process.env);

/** How long a finished command's connections have to close in good order. */
const LINGER_MS = 500;

if (isJournal) {
  // Node's own report would have no priority.
  process.on('uncaughtException', (error) => {
    standardError().stream.write(withPriority('error', `${inspect(error)}\n`));
    process.exit(1);
  });
}

if (process.argv[2] === 'serve') {
  await serve();
} else {
  const { loadCommands } = await import('./cli/code-cache/load-commands.ts');
  const { exitNow } = await import('./client/exit-now.ts');
  await runCommand(await loadCommands(process.argv.slice(2)));
  // Usually nothing is left, and the process ends before this.
  setTimeout(() => exitOnceWritten(exitNow), LINGER_MS).unref();
}

/** Ends a finished command that something still holds, such as a library's socket to a peer that never answers. */
async function exitOnceWritten(exit: () => never): Promise<void> {
  const lost = [await standardOutput().flush(), await standardError().flush()];
  if (process.exitCode === 0 && lost.some((failure) => failure !== undefined)) process.exitCode = 1;
  exit();
}

async function serve(): Promise<void> {
  // Setting the heap flags restarts the process, so do it before loading anything else. During an upgrade the supervisor sets them.
  const { START_VARIABLE } = await import('./server/upgrade/messages.ts');
  const { reexecWithHeapFlags } = await import('./server/process/heap-flags.ts');
  if (process.env[START_VARIABLE] === undefined) reexecWithHeapFlags(process);
  if (process.argv.includes('--help') || process.argv.includes('-h')) return runServe();
  const { writeLogInBackground } = await import('./common/fs/background-output.ts');
  const notice = '{"level":"warn","time":"%t","lines":%n,"msg":"lines of this log were dropped"}\n';
  writeLogInBackground(isJournal ? withPriority('warn', notice) : notice);
  const { prepareAddons } = await import('./server/process/addons.ts');
  const copy = prepareAddons();
  if (copy !== undefined) return import(copy.href);
  // Start hashing before the broker's code is loaded. The runtime manifest waits for the result.
  void (await import('./server/process/running-program.ts')).describeProgram();
  await runServe();
}

async function runServe(): Promise<void> {
  await runCommand((await import('./cli/program.ts')).runCli);
}

async function runCommand(run: typeof runCli): Promise<void> {
  // Set by deploy/launcher/lastmile.cjs, which cannot forward SIGKILL: a broker must not outlive it and keep its ports.
  const launcher = process.env['LASTMILE_LAUNCHER_PID'];
  delete process.env['LASTMILE_LAUNCHER_PID'];
  if (launcher !== undefined) {
    const watch = setInterval(() => {
      if (process.ppid === Number(launcher)) return;
      clearInterval(watch);
      process.kill(process.pid, 'SIGTERM');
    }, 500).unref();
  }

  const context: CliContext = {
    stdout: standardOutput().stream,
    stderr: standardError().stream,
    flushOutput: async () => (await standardOutput().flush()) ?? (await standardError().flush()),
    stdin: process.stdin,
    env: process.env,
    cwd: process.cwd(),
    isJournal,
  };

  process.exitCode = await run(context, process.argv.slice(2));
}
