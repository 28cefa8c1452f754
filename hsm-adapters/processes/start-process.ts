/** Spawns processes without leaking the broker's inherited file descriptors. */

import { spawn } from 'node:child_process';
import { closeSync, existsSync, readdirSync, readFileSync } from 'node:fs';

let hasClosedInherited = false;

/**
 * Always use this instead of `spawn`, or a compromised child could use a descriptor leaked by a shell or service
 * manager. Node sets close-on-exec only on the first sixteen inherited descriptors. The rest are unused and are closed
 * here, once: a descriptor that appears later belongs to one of this process's threads.
 */
export const startProcess: typeof spawn = ((...how: Parameters<typeof spawn>) => {
  if (!hasClosedInherited) closeInherited();
  hasClosedInherited = true;
  return spawn(...how);
}) as typeof spawn;

const CLOSE_ON_EXEC = 0o2000000;

function closeInherited(): void {
  // Only Linux exposes descriptor flags this way. Other systems are supported only for evaluation.
  if (!existsSync('/proc/self/fdinfo')) return;
  if (inheritableDescriptors().length === 0) return;
  waitForCaCertificates();
  for (const descriptor of inheritableDescriptors()) closeSync(descriptor);
}

/**
 * Node reads CA files on a background thread, without close-on-exec. If such a descriptor were closed here, that thread
 * would read from, and then close, the next file that gets the same number.
 */
function waitForCaCertificates(): void {
  process.getBuiltinModule('node:tls').getCACertificates('default');
}

function inheritableDescriptors(): number[] {
  return readdirSync('/proc/self/fdinfo')
    .map(Number)
    .filter((descriptor) => descriptor > 2 && !isCloseOnExec(descriptor));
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
