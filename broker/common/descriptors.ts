/** Reads from /proc how many file descriptors a process and the host may still open. */

import { readdirSync, readFileSync } from 'node:fs';

export interface DescriptorUse {
  readonly limit: number;
  readonly free: number;
}

/** True if the error says that this process, or the host, has no descriptor left. */
export function isOutOfDescriptors(error: unknown): boolean {
  return error instanceof Error && 'code' in error && (error.code === 'EMFILE' || error.code === 'ENFILE');
}

/** Returns the current soft limit, or undefined if it cannot be read, as after an exit or without /proc. */
export function descriptorLimitOf(pid: number): number | undefined {
  try {
    return readLimit(pid);
  } catch {
    return undefined;
  }
}

/** @throws the system's error if /proc cannot be read, which itself takes a descriptor */
export function descriptorUseOf(pid: number): DescriptorUse {
  const limit = readLimit(pid);
  // The limit bounds the numbers. A descriptor above a lowered limit stays open, and takes none of those below.
  const taken = readdirSync(`/proc/${pid}/fd`).filter((name) => Number(name) < limit);
  return { limit, free: limit - taken.length };
}

/** Measures against `fs.file-max`. @throws like `descriptorUseOf` */
export function descriptorUseOfHost(): DescriptorUse {
  const [taken = 0, , limit = Infinity] = readFileSync('/proc/sys/fs/file-nr', 'latin1')
    .split('\t')
    .map(Number);
  return { limit, free: limit - taken };
}

function readLimit(pid: number): number {
  const [, soft = Infinity] =
    /^Max open files +(\d+)/m.exec(readFileSync(`/proc/${pid}/limits`, 'latin1')) ?? [];
  return Number(soft);
}
