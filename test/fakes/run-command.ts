/**
 * Runs one `lastmile` command to its end, as a child process or inside the test's process.
 *
 * Through `typeIn` and `runLastmile`, integration tests run a `PLAIN_COMMAND` of the bundled CLI in-process. For a real
 * process, call `runLastmile(args, MAIN)`. Spies reach the CLI only in the files under `SPY_ON_CLI` in setup.ts.
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { Readable, Writable } from 'node:stream';
import { builtCli } from './test-build.ts';

/** Commands that only call the broker or use files. Others may load a PKCS#11 module, set the umask or handle signals. */
const PLAIN_COMMAND =
  /^(approvals|audit (bundle|export|search|show|verify)|client|config|decrypt|encrypt|freezes?|keys|policy|public-key|sign|status|tokens list|unfreeze|verify)( |$)/;

export interface CommandResult {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
  /** Both streams, in the order of their arrival. */
  readonly printed: string;
}

/** Returns the Node of the build or checkout of `program`, or else this one. An earlier release may run on no other. */
export function nodeOf(program: string): string {
  if (!existsSync(program)) return process.execPath;
  const root = join(realpathSync(program), '../..');
  const own = ['runtime/bin/node', 'node_modules/.bin/node'].map((path) => join(root, path));
  return own.find((path) => existsSync(path)) ?? process.execPath;
}

/** Runs the command as a child process. */
export function runAsProcess(program: string, args: readonly string[]): Promise<CommandResult> {
  return capture(async (stdout, stderr) => {
    const child = spawn(nodeOf(program), [program, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
    child.stdout.on('data', (chunk) => stdout.write(chunk));
    child.stderr.on('data', (chunk) => stderr.write(chunk));
    const [code] = await once(child, 'close');
    return code;
  });
}

/** Runs the command with the environment that a child would inherit. Returns undefined if it needs a process. */
export function tryInProcess(args: readonly string[]): Promise<CommandResult> | undefined {
  if (!PLAIN_COMMAND.test(args.join(' '))) return undefined;
  // A waiting command installs signal handlers.
  if (args.some((word) => word.startsWith('--wait'))) return undefined;
  const runCli = builtCli();
  if (runCli === undefined) return undefined;
  return capture((stdout, stderr) =>
    runCli({ stdout, stderr, stdin: Readable.from([]), env: { ...process.env }, cwd: process.cwd() }, args),
  );
}

async function capture(
  run: (stdout: Writable, stderr: Writable) => Promise<number | null>,
): Promise<CommandResult> {
  const out: Buffer[] = [];
  const err: Buffer[] = [];
  const printed: Buffer[] = [];
  const into = (chunks: Buffer[]): Writable =>
    new Writable({
      write(chunk: Buffer, _encoding, done) {
        // The writer may reuse its buffer.
        const copy = Buffer.from(chunk);
        chunks.push(copy);
        printed.push(copy);
        done();
      },
    });
  const code = await run(into(out), into(err));
  const text = (chunks: Buffer[]): string => Buffer.concat(chunks).toString('utf8');
  return { code, out: text(out), err: text(err), printed: text(printed) };
}
