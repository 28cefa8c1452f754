/** Preloaded into a command: stops the process around the file operation in `STOP_AT`, such as `after rename a.pin 1`. */

import { writeSync } from 'node:fs';
import files from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { basename } from 'node:path';

const [when, operation, name, nth] = process.env['STOP_AT']!.split(' ') as [
  string,
  'rename' | 'rm',
  string,
  string,
];
const real = files[operation] as (...args: unknown[]) => Promise<void>;
let seen = 0;

function stop(): void {
  writeSync(2, 'stopped\n');
  process.kill(process.pid, 'SIGSTOP');
}

files[operation] = async (...args: unknown[]) => {
  const isIt = basename(String(args[operation === 'rename' ? 1 : 0])) === name && ++seen === Number(nth);
  if (isIt && when === 'before') stop();
  await real(...args);
  if (isIt && when === 'after') stop();
};
syncBuiltinESMExports();
