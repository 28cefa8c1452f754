/** Warns about low disk space, which affects callers and checkpoints long before an audit write fails. */

import { DEFAULT_LIMITS } from '../../audit/options.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { messageOf } from '../../common/unknown.ts';

const MIB = 1024 * 1024;

const CONSEQUENCES = {
  log: 'refusals are answered AUDIT_UNAVAILABLE, and key use stops when it is full',
  state: 'approvals and new keys fail when it is full, and restrictions are not stored',
} as const;

/** Returns a warning for each directory with less free space than the audit log reserves for allowed operations. */
export async function diskWarnings(
  directories: Readonly<Record<keyof typeof CONSEQUENCES, string>>,
): Promise<readonly string[]> {
  const found: string[] = [];
  for (const what of ['log', 'state'] as const) {
    const disk = `the disk of the ${what}, ${directories[what]},`;
    try {
      const free = await new FileStorage(directories[what]).freeBytes();
      if (free < DEFAULT_LIMITS.reservedBytes)
        found.push(
          `${disk} has ${Math.floor(free / MIB)} MiB free: ${CONSEQUENCES[what]}; free some space (docs/runbooks/disk-full.md)`,
        );
    } catch (error) {
      found.push(`${disk} cannot be measured: ${messageOf(error)}`);
    }
  }
  return found;
}
