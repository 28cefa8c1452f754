/** Locks a log directory so that it has only one writer. */

import { join } from 'node:path';
import { lockPrivateFile } from '../../common/fs/private-database.ts';
import { AuditError } from '../entry/entry.ts';

export const LOCK = 'lock';
const SQLITE_BUSY = 5;

/**
 * Locks the file `lock` until disposed. Do not open that file meanwhile: closing any descriptor releases the lock.
 * @throws AuditError if another process holds the lock, or locking fails
 */
export function lockDirectory(directory: string): Disposable {
  const path = join(directory, LOCK);
  try {
    return lockPrivateFile(path);
  } catch (cause) {
    const message =
      (cause as { errcode?: number }).errcode === SQLITE_BUSY
        ? `another broker writes the audit log in ${directory}: a log has one writer at a time`
        : `${path} cannot be locked: ${(cause as Error).message}`;
    throw new AuditError('AUDIT_UNAVAILABLE', message, cause);
  }
}
