/** Creates and installs snapshots: the state's SQLite file without the broker's local rows, gzipped. */

import { readFile, writeFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import { removeStateCopy, StateError, StateStore } from '../sqlite/database.ts';
import type { Position } from './journal.ts';
import { LOCAL_TABLES } from './ports.ts';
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
  const { position } = new Replica(copy);
  // Overwrite deleted rows with zeros, which compress to almost nothing.
  copy.sql('PRAGMA secure_delete = ON').run();
  copy.sql('PRAGMA synchronous = OFF').run();
  for (const table of Object.keys(LOCAL_TABLES))
    if (table !== 'written_by') copy.sql(`DELETE FROM ${table}`).run();
  copy.close();
  return { position, content: await promisify(gzip)(await readFile(file)) };
}

/**
 * Replaces all shared tables atomically. The caller must have verified that a cluster member signed the content.
 * @throws StateError if the snapshot has a newer schema, or lacks records that this state has
 */
export async function installSnapshot(
  replica: Replica,
  file: string,
  snapshot: { readonly cluster: string; readonly position: Position; readonly content: Uint8Array },
): Promise<void> {
  const { store } = replica;
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => removeStateCopy(file));
  await removeStateCopy(file);
  await writeFile(file, await promisify(gunzip)(snapshot.content), { mode: 0o600, flag: 'wx' });
  // Opening the file migrates it to the current schema.
  new StateStore(file).close();
  store.sql('ATTACH ? AS snapshot').run(file);
  cleanup.defer(() => void store.sql('DETACH snapshot').run());
  const ahead = store
    .sql(
      `SELECT origin FROM main.cluster_origin AS ours WHERE number >
       coalesce((SELECT number FROM snapshot.cluster_origin WHERE origin = ours.origin), 0)`,
    )
    .get();
  if (ahead !== undefined)
    throw new StateError(
      `the cluster has continued without records from ${ahead['origin']} that this broker has seen: see docs/runbooks/database-restored.md`,
    );
  store.transaction(() =>
    store.applying(() => {
      for (const table of [...replica.sharedTables(), 'sqlite_sequence']) {
        store.sql(`DELETE FROM main.${table}`).run();
        store.sql(`INSERT INTO main.${table} SELECT * FROM snapshot.${table}`).run();
      }
      replica.beginAt(snapshot.cluster, snapshot.position);
    }),
  );
}
