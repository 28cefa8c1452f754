/** Tells SQLite files of ours from those that something else has made. */

import { closeSync, openSync, readSync, renameSync, rmSync } from 'node:fs';
import { open } from 'node:fs/promises';
import type { DatabaseSync } from 'node:sqlite';

/** What an SQLite file of ours is known by: its place alone makes it nobody's to change, drop tables in, or remove. */
export interface OwnDatabase {
  /** `PRAGMA application_id`, four letters as a number; nothing else of ours has it. */
  readonly applicationId: number;
  /** Tables that every version had which wrote no id yet. */
  readonly tables: readonly string[];
}

/** There is a database in our place that something else has made. */
export class ForeignDatabaseError extends Error {
  override readonly name = 'ForeignDatabaseError';
}

/**
 * Makes a new database ours. To be called before anything else that writes, `journal_mode` included.
 *
 * @throws ForeignDatabaseError when it is something else's; nothing was changed then
 */
export function claimDatabase(db: DatabaseSync, file: string, own: OwnDatabase): void {
  const id = db.prepare('PRAGMA application_id').get()?.['application_id'];
  if (id === own.applicationId) return;
  const tables = db
    .prepare("SELECT name FROM sqlite_schema WHERE type = 'table'")
    .all()
    .map(({ name }) => name);
  const isOldOfOurs = own.tables.every((table) => tables.includes(table));
  if (id !== 0 || (tables.length > 0 && !isOldOfOurs)) {
    throw new ForeignDatabaseError(
      `\`${file}\` is a database that something else has made: it is left as it is; name another directory, or move it away`,
    );
  }
  db.exec(`PRAGMA application_id = ${own.applicationId}`);
}

/**
 * Takes a damaged file that is built again out of its place: one that is ours is removed, one that does not say
 * whose it is gets another name beside.
 */
export function clearDamaged(file: string, own: OwnDatabase): void {
  if (headerOf(file)?.applicationId === own.applicationId) {
    for (const suffix of ['', '-wal', '-shm']) rmSync(file + suffix, { force: true });
    return;
  }
  const aside = `${file}.set-aside-${Date.now()}`;
  renameSync(file, aside);
  for (const suffix of ['-wal', '-shm']) {
    try {
      renameSync(file + suffix, aside + suffix);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }
}

const MAGIC = 'SQLite format 3\0';
/** Of `application_id` in the header of a database (sqlite.org/fileformat2.html, section 1.3), big-endian. */
const ID_OFFSET = 68;

/** Of `user_version`, likewise. */
const VERSION_OFFSET = 60;

/** Undefined: it is no database. Not for one that this process has open: closing the file would end its locks. */
export function headerOf(
  file: string,
): { readonly applicationId: number; readonly userVersion: number } | undefined {
  const header = Buffer.alloc(100);
  const descriptor = openSync(file, 'r');
  try {
    readSync(descriptor, header, 0, header.length, 0);
  } finally {
    closeSync(descriptor);
  }
  if (header.toString('latin1', 0, MAGIC.length) !== MAGIC) return undefined;
  return { applicationId: header.readUInt32BE(ID_OFFSET), userVersion: header.readUInt32BE(VERSION_OFFSET) };
}

/** Gives a database that nobody has open another `application_id`, and changes no other byte. Durable when it resolves. */
export async function putApplicationId(file: string, applicationId: number): Promise<void> {
  await using handle = await open(file, 'r+');
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(applicationId);
  await handle.write(bytes, 0, bytes.length, ID_OFFSET);
  await handle.sync();
}
