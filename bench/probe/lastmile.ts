/**
 * Runs `lastmile` with inside.ts loaded in the broker and its children. The product has no hook for this, so this
 * wrapper patches `spawn` to add the flags.
 */

import childProcess from 'node:child_process';
import { syncBuiltinESMExports } from 'node:module';
import { fileURLToPath, pathToFileURL } from 'node:url';

const { BENCH_PROBE_DIRECTORY: directory, BENCH_PROBE_PROGRAM: program } = process.env;
if (directory === undefined || program === undefined)
  throw new Error('this program must be started by probe.ts');

if (process.argv[2] === 'serve') {
  const inside = new URL(`inside.ts?${new URLSearchParams({ directory })}`, import.meta.url);
  const flags = [
    `--import=${inside}`,
    `--allow-fs-read=${fileURLToPath(inside)}`,
    `--allow-fs-write=${directory}/`,
    '--allow-inspector',
    '--disable-warning=SecurityWarning',
  ];
  const { spawn } = childProcess;
  childProcess.spawn = ((file: string, args: string[], options: object) =>
    spawn(
      file,
      args.flatMap((argument) => (argument === '--permission' ? [argument, ...flags] : argument)),
      options,
    )) as typeof spawn;
  syncBuiltinESMExports();
  await import(inside.href);
}
await import(pathToFileURL(program).href);
