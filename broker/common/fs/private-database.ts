/** Opens SQLite databases that nobody else can read. */

import { chmodSync, closeSync, constants, openSync, statSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { claimDatabase, type OwnDatabase } from './own-database.ts';

/** What SQLite keeps of one database. The others get the mode of the first, when SQLite makes them. */
const SUFFIXES = ['', '-wal', '-shm', '-journal'];
const OWNER_ONLY = 0o600;

/**
 * Opens a database of ours for this process alone, one that nobody else can read, whatever this process's umask is.
 * Files of earlier versions, which were made as the umask had it, are made so, too.
 *
 * @param path `:memory:` for one without files
 * @throws ForeignDatabaseError when something else has made it, which is then as it was, its mode included; the system's
 *   error when a file of another user would have to be changed; what SQLite throws, also when another process has it open
 */
export function openPrivateDatabase(path: string, own: OwnDatabase): DatabaseSync {
  if (path !== ':memory:') make(path);
  const db = new DatabaseSync(path);
  try {
    db.exec('PRAGMA locking_mode = EXCLUSIVE');
    claimDatabase(db, path, own);
    if (path !== ':memory:') for (const suffix of SUFFIXES) tighten(path + suffix);
    return db;
  } catch (error) {
    db.close();
    throw error;
  }
}

/** Primary result codes (sqlite.org/rescode.html); an extended one has them in its lowest byte. */
const SQLITE_BUSY = 5;
const SQLITE_FULL = 13;

/** Why a database of the broker could not be opened or written, for an operator: only a lock is blamed on another broker. */
export function whyNotOpened(cause: unknown): string {
  if (!(cause instanceof Error)) return String(cause);
  const { code, errcode = 0 } = cause as { readonly code?: string; readonly errcode?: number };
  if ((errcode & 0xff) === SQLITE_BUSY) return 'is another broker running on it?';
  if ((errcode & 0xff) === SQLITE_FULL || code === 'ENOSPC' || code === 'EDQUOT')
    return 'its disk is full: make room, and start again (deploy/runbooks/disk-full.md)';
  return cause.message;
}

/** In SQLite's own temporary file, which has no name and goes with the process. */
export function openNamelessDatabase(): DatabaseSync {
  return new DatabaseSync('');
}

/**
 * Holds the lock of an empty file that nobody else can open. Node has no flock(2); SQLite takes a lock of fcntl(2), which ends
 * with its process.
 *
 * @throws the system's error; what SQLite throws, SQLITE_BUSY when somebody else has it
 */
export function lockPrivateFile(path: string): Disposable {
  make(path);
  tighten(path);
  using opened = new DisposableStack();
  opened.use(new DatabaseSync(path)).exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE');
  return opened.move();
}

/** SQLite would make it, and cannot be told with which mode. */
function make(path: string): void {
  try {
    closeSync(openSync(path, constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL, OWNER_ONLY));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
  }
}

// Not by a descriptor: closing one would end the locks that another database of this process has on the file (fcntl(2)).
function tighten(path: string): void {
  const stats = statSync(path, { throwIfNoEntry: false });
  if (stats?.isFile() === true && (stats.mode & 0o077) !== 0) chmodSync(path, OWNER_ONLY);
}
