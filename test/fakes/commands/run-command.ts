/** Runs one `lastmile` command to its end. `typeIn`, `runLastmile` and the tests' own helpers only add defaults. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { Readable, Writable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { builtCli } from '../runner/test-build.ts';

/** Under vitest, the run's build (run-cache.ts), which starts several times faster than the sources. */
export const MAIN =
  process.env['RUN_CACHE'] === undefined
    ? fileURLToPath(new URL('../../../broker/main.ts', import.meta.url))
    : join(process.env['RUN_CACHE'], 'build/broker/main.js');

/** Commands that only call the broker or use files. Others may load a PKCS#11 module, set the umask or handle signals. */
const PLAIN_COMMAND =
  /^(approvals|audit (bundle|evidence|export|impact|posture|query|search|show|verify)|client|completion|config|decrypt|encrypt|freezes?|keys|policy|public-key|re-encrypt|rotate plan|sign|sign-certificate|sign-files|status|tokens (accept|list|status)|unfreeze|verify)( |$)/;

export interface CommandSettings {
  /** Runs this `lastmile` as a child process. Without it, the command runs in the test's process. */
  readonly program?: string | undefined;
  readonly cwd?: string;
  /** The whole environment; by default the test's. */
  readonly env?: NodeJS.ProcessEnv;
  readonly stdin?: string;
  /** Makes standard output pass for a terminal. Only without `program`. */
  readonly isTTY?: boolean;
  /** Of the output. `latin1` keeps binary output intact. */
  readonly encoding?: 'utf8' | 'latin1';
}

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
  // A checkout's build is in its `dist/`.
  const own = ['runtime/bin/node', 'node_modules/.bin/node', '../node_modules/.bin/node'].map((path) =>
    join(root, path),
  );
  return own.find((path) => existsSync(path)) ?? process.execPath;
}

/** Returns `MAIN`, unless the command behaves the same in the test's process and the build is there to run it. */
export function programFor(args: readonly string[]): string | undefined {
  if (!PLAIN_COMMAND.test(args.join(' '))) return MAIN;
  // A waiting command installs signal handlers.
  if (args.some((word) => word.startsWith('--wait'))) return MAIN;
  return builtCli() === undefined ? MAIN : undefined;
}

/** Runs the command, and accepts any exit code. */
export function runCommand(args: readonly string[], settings: CommandSettings = {}): Promise<CommandResult> {
  const { program, cwd = process.cwd(), env = { ...process.env }, stdin, encoding = 'utf8' } = settings;
  return capture(encoding, async (stdout, stderr) => {
    if (program === undefined) {
      const runCli = builtCli() ?? (await import('../../../broker/cli/program.ts')).runCli;
      const input = Readable.from(stdin === undefined ? [] : [Buffer.from(stdin)]);
      Object.assign(stdout, { isTTY: settings.isTTY });
      return runCli({ stdout, stderr, stdin: input, env, cwd }, args);
    }
    const input = stdin === undefined ? 'ignore' : 'pipe';
    const child = spawn(nodeOf(program), [program, ...args], { cwd, env, stdio: [input, 'pipe', 'pipe'] });
    // The command may exit without reading.
    child.stdin?.on('error', () => undefined).end(stdin);
    child.stdout?.pipe(stdout);
    child.stderr?.pipe(stderr);
    const [code] = await once(child, 'close');
    return code;
  });
}

async function capture(
  encoding: BufferEncoding,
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
  const text = (chunks: Buffer[]): string => Buffer.concat(chunks).toString(encoding);
  return { code, out: text(out), err: text(err), printed: text(printed) };
}
