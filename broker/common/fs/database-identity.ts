/** Distinguishes Lastmile's SQLite files from those of other applications. */

import { closeSync, openSync, readSync, renameSync, rmSync } from 'node:fs';
import { open } from 'node:fs/promises';
import type { DatabaseSync } from 'node:sqlite';

/** Identifies one of Lastmile's databases. A path alone does not prove that a file is safe to change or remove. */
export interface DatabaseIdentity {
  /** `PRAGMA application_id`: four ASCII letters as a number, unique to this kind of database. */
  readonly applicationId: number;
  /** Tables that identify a database from an older version, which set no application id. */
  readonly tables: readonly string[];
}

export class ForeignDatabaseError extends Error {
  override readonly name = 'ForeignDatabaseError';
}

/**
 * Sets the application id of a new or older database. Call it before any other write, including `journal_mode`.
 * @throws ForeignDatabaseError if the database belongs to another application; it is left unchanged
 */
export function claimDatabase(db: DatabaseSync, file: string, own: DatabaseIdentity): void {
  const id = db.prepare('PRAGMA application_id').get()?.['application_id'];
  if (id === own.applicationId) return;
  const tables = db
    .prepare("SELECT name FROM sqlite_schema WHERE type = 'table'")
    .all()
    .map(({ name }) => name);
  const isLegacyOwn = own.tables.every((table) => tables.includes(table));
  if (id !== 0 || (tables.length > 0 && !isLegacyOwn)) {
    throw new ForeignDatabaseError(
      `\`${file}\` is another application's database and was left unchanged; choose another directory, or move the file`,
    );
  }
  db.exec(`PRAGMA application_id = ${own.applicationId}`);
}

/** Makes way for a rebuild: deletes the file if it has our application id, and otherwise renames it. */
export function clearDamaged(file: string, own: DatabaseIdentity): void {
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
/** Offset of the big-endian `application_id` in the database header (sqlite.org/fileformat2.html, section 1.3). */
const ID_OFFSET = 68;

const VERSION_OFFSET = 60;

/** Undefined if the file is not SQLite. Never call it on an open database: closing the descriptor drops its locks. */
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

/** Durably overwrites the `application_id` of a closed database, and changes no other byte. */
export async function putApplicationId(file: string, applicationId: number): Promise<void> {
  await using handle = await open(file, 'r+');
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(applicationId);
  await handle.write(bytes, 0, bytes.length, ID_OFFSET);
  await handle.sync();
}
