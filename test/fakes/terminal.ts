/** The `lastmile` command inside the test's own process, against a real instance: no process is started for each line. */

import { Readable, Writable } from 'node:stream';
import type { CliContext } from '../../broker/cli/shared/context.ts';
import { builtCli } from './test-build.ts';

const runCli = builtCli() ?? (await import('../../broker/cli/program.ts')).runCli;

export interface Ended {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

async function run(
  cwd: string,
  argv: readonly string[],
  stdin: string,
  env: CliContext['env'],
): Promise<Ended> {
  const said = { out: '', err: '' };
  const into = (stream: 'out' | 'err'): Writable =>
    new Writable({
      write: (chunk: Buffer, _encoding, done) => {
        said[stream] += chunk.toString('latin1');
        done();
      },
    });
  const context: CliContext = {
    stdout: into('out'),
    stderr: into('err'),
    stdin: Readable.from([Buffer.from(stdin)]),
    env: { PATH: process.env['PATH'], ...env },
    cwd,
  };
  return { code: await runCli(context, argv), ...said };
}

/** Adds a long `--timeout` for busy machines. Retries without it for offline commands, which reject the flag. */
export async function typeIn(
  cwd: string,
  argv: readonly string[],
  stdin = '',
  env: CliContext['env'] = {},
): Promise<Ended> {
  const ended = await run(cwd, [...argv, '--timeout', '60'], stdin, env);
  return ended.code === 2 && ended.err.includes('--timeout') ? await run(cwd, argv, stdin, env) : ended;
}
