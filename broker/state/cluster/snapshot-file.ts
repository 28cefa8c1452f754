/** Creates and installs snapshots: the state's SQLite file without the broker's local rows, gzipped. */

import { readFile, writeFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import { removeStateCopy, StateError, StateStore } from '../sqlite/database.ts';
import type { Position } from './journal.ts';
import { Replica } from './replica.ts';

/** @param file a temporary file, in a directory that other users cannot read */
export async function takeSnapshot(
  { store }: Replica,
  file: string,
): Promise<{ readonly position: Position; readonly content: Uint8Array }> {
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => removeStateCopy(file));
  await store.copyTo(file);
  const copy = cleanup.adopt(new StateStore(file), (open) => open.close());
  const replica = new Replica(copy);
  const { position } = replica;
  // Overwrite deleted rows with zeros, which compress to almost nothing.
  copy.sql('PRAGMA secure_delete = ON').run();
  copy.sql('PRAGMA synchronous = OFF').run();
  for (const table of replica.localTables()) {
    if (table !== 'written_by') copy.sql(`DELETE FROM ${table}`).run();
  }
  copy.close();
  return { position, content: await promisify(gzip)(await readFile(file)) };
}

/**
 * Accepts a snapshot that lacks records of the replica, and returns the encoded calls that make up for them.
 * @throws StateError to refuse it
 */
export type ForkReplacement = (snapshot: Replica) => readonly string[];

/**
 * Replaces all shared tables atomically. The caller must have verified that a cluster member signed the content.
 * @throws StateError if the snapshot has a newer schema, or lacks records that this state has
 */
export async function installSnapshot(
  replica: Replica,
  file: string,
  snapshot: { readonly cluster: string; readonly position: Position; readonly content: Uint8Array },
  replacesFork?: ForkReplacement,
): Promise<void> {
  const { store } = replica;
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => removeStateCopy(file));
  await removeStateCopy(file);
  await writeFile(file, await promisify(gunzip)(snapshot.content), { mode: 0o600, flag: 'wx' });
  // Opening the file migrates it to the current schema.
  const copy = cleanup.adopt(new StateStore(file), (open) => open.close());
  const { isSwitchedOver } = copy;
  if (store.isSwitchedOver && !isSwitchedOver) {
    throw new StateError("this broker's state has switched over, but the cluster's snapshot has not");
  }
  if (replacesFork === undefined) requireAllRecords(replica, new Replica(copy));
  const resent = replacesFork?.(new Replica(copy));
  copy.close();
  store.sql('ATTACH ? AS snapshot').run(file);
  cleanup.defer(() => void store.sql('DETACH snapshot').run());
  store.transaction(() =>
    store.applying(() => {
      if (isSwitchedOver) store.switchOver();
      if (resent !== undefined) replica.abandonHistory(resent);
      for (const table of [...replica.sharedTables(), 'sqlite_sequence']) {
        store.sql(`DELETE FROM main.${table}`).run();
        store.sql(`INSERT INTO main.${table} SELECT * FROM snapshot.${table}`).run();
      }
      replica.beginAt(snapshot.cluster, snapshot.position);
    }),
  );
}

function requireAllRecords(own: Replica, snapshot: Replica): void {
  const ahead = own.authors().find((origin) => own.numberOf(origin) > snapshot.numberOf(origin));
  if (ahead === undefined) return;
  throw new StateError(
    `the cluster has continued without records from ${ahead} that this broker has seen: see docs/runbooks/database-restored.md`,
  );
}
