/**
 * Appends to a usage log, and finds in it where collecting resumes. Each line of a use or a heartbeat has its entry's
 * position, so no crash can separate the lines from the position.
 */

import {
  closeSync,
  fdatasyncSync,
  fstatSync,
  ftruncateSync,
  openSync,
  readSync,
  writeFileSync,
} from 'node:fs';
import { CliError, EXIT } from '../../../../../common/errors/cli-error.ts';
import type { Position } from './device-log.ts';

const TAIL_BYTES = 16 * 1024;
const OWNER_ONLY = 0o600;
const POSITION = / entry=(\d+):([0-9a-f]{32})$/;
/** The start of one of the collector's lines, and the zeros that a power cut can leave. */
const CUT_SHORT = /^(?:[#\d][ -~]{0,255})?\0*$/;

export function positionField({ number, digest }: Position): string {
  return `entry=${number}:${digest}`;
}

/** Returns the position in the device's last complete line. After a rotation, that line is in `PATH.1`. */
export function lastPosition(path: string, serial: string): Position | undefined {
  for (const file of [path, `${path}.1`]) {
    const lines = completeLines(file).filter((line) => line.split(/[ =]/).includes(serial));
    const found = POSITION.exec(lines.findLast((line) => POSITION.test(line)) ?? '');
    if (found !== null) return { number: Number(found[1]), digest: String(found[2]) };
  }
  return undefined;
}

/** Opens the file anew each time, so that it can be rotated. Replaces a line that a crash or a full disk cut short. */
export function appendLines(path: string, lines: readonly string[]): void {
  using opened = new DisposableStack();
  const file = opened.adopt(openSync(path, 'a+', OWNER_ONLY), closeSync);
  const { size, tail } = tailOf(file);
  const unfinished = tail.slice(tail.lastIndexOf('\n') + 1);
  if (!CUT_SHORT.test(unfinished)) throw new CliError(EXIT.usage, `${path} does not end like a usage log`);
  if (unfinished !== '') ftruncateSync(file, size - unfinished.length);
  writeFileSync(file, lines.map((line) => `${line}\n`).join(''));
  fdatasyncSync(file);
}

function completeLines(path: string): string[] {
  using opened = new DisposableStack();
  try {
    const file = opened.adopt(openSync(path, 'r'), closeSync);
    return tailOf(file).tail.split('\n').slice(0, -1);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return [];
    throw error;
  }
}

function tailOf(file: number): { readonly size: number; readonly tail: string } {
  const { size } = fstatSync(file);
  const bytes = Buffer.alloc(Math.min(size, TAIL_BYTES));
  const length = readSync(file, bytes, 0, bytes.length, size - bytes.length);
  return { size, tail: bytes.toString('latin1', 0, length) };
}
