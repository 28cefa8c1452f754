/** Tells whether two processes see the same file, or one of them a copy. */

import { stat } from 'node:fs/promises';

/**
 * Returns undefined if the file cannot be examined. No tool can copy the status change time, and unlike the device
 * and inode numbers it is the same through a container's mount or a network file system.
 */
export async function fileStamp(file: string): Promise<string | undefined> {
  const stats = await stat(file, { bigint: true }).catch(() => undefined);
  return stats && `${stats.ctimeNs}-${stats.size}`;
}
