/** Spawns processes without leaking the broker's inherited file descriptors. */

import { spawn } from 'node:child_process';
import { closeSync, existsSync, readdirSync, readFileSync } from 'node:fs';

/**
 * Use this instead of `spawn` for every process that the broker starts. The child gets only the descriptors in `stdio`.
 * Otherwise a descriptor leaked by a shell or service manager would be available to an attacker who compromises a
 * gateway.
 *
 * Node sets close-on-exec on the first sixteen descriptors and on all that it opens. Any other descriptor was inherited
 * and is unused, so it is closed before the first child starts.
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
