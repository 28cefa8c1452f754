/** A pipe that is full of empty lines, and whose reader has stopped. */

import { execFileSync } from 'node:child_process';
import { closeSync, constants, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

export function stalledPipe() {
  const folder = mkdtempSync(join(tmpdir(), 'stalled-pipe-'));
  const path = join(folder, 'pipe');
  execFileSync('mkfifo', [path]);
  const reading = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const fd = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
  // A write that cannot block takes what fits.
  writeSync(fd, '\n'.repeat(2 ** 21));
  let reader: Socket | undefined;
  return {
    path,
    /** The end to write to. */
    fd,
    resume: (): Socket => (reader ??= new Socket({ fd: reading, writable: false })),
    [Symbol.dispose](): void {
      closeSync(fd);
      if (reader === undefined) closeSync(reading);
      else reader.destroy();
      rmSync(folder, { recursive: true });
    },
  };
}
