/** Spawns processes without leaking the broker's inherited file descriptors. */

import { spawn } from 'node:child_process';
import { closeSync, existsSync, readdirSync, readFileSync } from 'node:fs';

/**
 * Always use this instead of `spawn`, or a compromised child could use a descriptor leaked by a shell or service
 * manager. Node sets close-on-exec on the first sixteen and on all that it opens; the rest are unused and are closed
 * here.
 */
export const startProcess: typeof spawn = ((...how: Parameters<typeof spawn>) => {
  closeInherited();
  return spawn(...how);
}) as typeof spawn;

const CLOSE_ON_EXEC = 0o2000000;

function closeInherited(): void {
  // Only Linux exposes descriptor flags this way. Other systems are supported only for evaluation.
  if (!existsSync('/proc/self/fdinfo')) return;
  for (const descriptor of readdirSync('/proc/self/fdinfo').map(Number)) {
    if (descriptor > 2 && !isCloseOnExec(descriptor)) closeSync(descriptor);
  }
}

function isCloseOnExec(descriptor: number): boolean {
  try {
    const [, flags = ''] =
      /^flags:\s*([0-7]+)$/m.exec(readFileSync(`/proc/self/fdinfo/${descriptor}`, 'latin1')) ?? [];
    return (Number.parseInt(flags, 8) & CLOSE_ON_EXEC) !== 0;
  } catch (error) {
    // The descriptor is already closed, like the one that listed the directory.
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return true;
    throw error;
  }
}
