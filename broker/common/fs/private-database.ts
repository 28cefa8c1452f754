/** Opens SQLite databases that other users cannot read. */

import { chmodSync, closeSync, constants, openSync, statSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { claimDatabase, type DatabaseIdentity } from './database-identity.ts';

/** The files of one database. SQLite creates the auxiliary files with the mode of the main file. */
const SUFFIXES = ['', '-wal', '-shm', '-journal'];
const OWNER_ONLY = 0o600;

/**
 * Opens `path` (or `:memory:`) with an exclusive lock, and restricts new and old files to their owner.
 * @throws ForeignDatabaseError, leaving content and mode unchanged; a system error if another user's file needs a mode
 * change; a SQLite error, as when another process has it open
 */
export function openPrivateDatabase(path: string, own: DatabaseIdentity): DatabaseSync {
  if (path !== ':memory:') createIfMissing(path);
  const db = new DatabaseSync(path);
  try {
    db.exec('PRAGMA locking_mode = EXCLUSIVE');
    claimDatabase(db, path, own);
    if (path !== ':memory:') for (const suffix of SUFFIXES) restrictMode(path + suffix);
    return db;
  } catch (error) {
    db.close();
    throw error;
  }
}

/** Primary result codes (sqlite.org/rescode.html). They are the low byte of an extended code. */
const SQLITE_BUSY = 5;
const SQLITE_FULL = 13;

/** True for the error of a database or file that another process has locked. */
export function isLockHeld(cause: unknown): boolean {
  return cause instanceof Error && 'errcode' in cause && (Number(cause.errcode) & 0xff) === SQLITE_BUSY;
}

/** Explains an open or write failure to an operator. Suggests another broker only for a lock conflict. */
export function describeDatabaseError(cause: unknown): string {
  if (!(cause instanceof Error)) return String(cause);
  const { code, errcode = 0 } = cause as { readonly code?: string; readonly errcode?: number };
  if (isLockHeld(cause)) return 'is another broker running on it?';
  if ((errcode & 0xff) === SQLITE_FULL || code === 'ENOSPC' || code === 'EDQUOT')
    return 'its disk is full: free some space and start again (docs/runbooks/disk-full.md)';
  return cause.message;
}

/** Copies a closed database without its free pages, into a new file that only its owner can read. */
export function vacuumInto(path: string, target: string): void {
  createIfMissing(target);
  using db = new DatabaseSync(path);
  db.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = OFF');
  db.prepare('VACUUM INTO ?').run(target);
}

/** Opens a database in an unnamed temporary file, which disappears when the process exits. */
export function openTemporaryDatabase(): DatabaseSync {
  return new DatabaseSync('');
}

/**
 * Locks an empty, owner-only file until the process exits. Node has no flock(2), so this uses SQLite's fcntl(2) lock.
 * @throws a system or SQLite error; SQLITE_BUSY if the lock is already held
 */
export function lockPrivateFile(path: string): Disposable {
  createIfMissing(path);
  restrictMode(path);
  using opened = new DisposableStack();
  opened.use(new DatabaseSync(path)).exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE');
  return opened.move();
}

/** Creates the file before SQLite does, because SQLite has no option for the mode. */
function createIfMissing(path: string): void {
  try {
    closeSync(openSync(path, constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL, OWNER_ONLY));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
  }
}

// Works by path, because closing a descriptor would release this process's other locks on the file (fcntl(2)).
function restrictMode(path: string): void {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats?.isFile() === true && (stats.mode & 0o077) !== 0) chmodSync(path, OWNER_ONLY);
}
