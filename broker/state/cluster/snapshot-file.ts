/** Creates and installs snapshots: the state's SQLite file without the broker's local rows, gzipped. */

import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream, createWriteStream } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { pipeline } from 'node:stream/promises';
import { Worker } from 'node:worker_threads';
import { createGunzip, createGzip } from 'node:zlib';
import { removeStateCopy, StateError, StateStore } from '../sqlite/database.ts';
import { StartRefusal } from '../start-refusal.ts';
import { MemberRows } from '../tables/member-rows.ts';
import { PIECE_BYTES, type Position } from './journal.ts';
import { divergedRefusal, removedRefusal } from './remedies.ts';
import { type Abandonment, Replica } from './replica.ts';

/** Uses this file's own extension, so that it works both from source and from a build. */
const VACUUM_THREAD = new URL(
  import.meta.url.endsWith('.ts') ? './vacuum-thread.ts' : './vacuum-thread.js',
  import.meta.url,
);
const NEW_PRIVATE_FILE = { mode: 0o600, flags: 'wx' } as const;
const ZLIB_OPTIONS = { chunkSize: 256 * 1024 } as const;

interface Digest {
  readonly sha256: string;
  readonly bytes: number;
}

/** A snapshot's compressed content, in a temporary file. */
export class SnapshotContent implements AsyncDisposable {
  readonly #file: string;

  /** @param scratchFile the temporary file of the uncompressed snapshot */
  constructor(scratchFile: string) {
    this.#file = `${scratchFile}.gz`;
  }

  /** Stops before the piece that exceeds `maxBytes`. The digest includes that piece, and so matches no shorter content. */
  async write(pieces: AsyncIterable<Uint8Array>, maxBytes = Number.POSITIVE_INFINITY): Promise<Digest> {
    const hash = createHash('sha256');
    let bytes = 0;
    async function* counted(): AsyncIterable<Uint8Array> {
      for await (const piece of pieces) {
        hash.update(piece);
        bytes += piece.length;
        if (bytes > maxBytes) return;
        yield piece;
      }
    }
    await rm(this.#file, { force: true });
    await pipeline(counted, createWriteStream(this.#file, NEW_PRIVATE_FILE));
    return { sha256: hash.digest('hex'), bytes };
  }

  /** Opens the file only when the first piece is requested. */
  async *pieces(): AsyncIterable<Uint8Array> {
    yield* createReadStream(this.#file, { highWaterMark: PIECE_BYTES });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await rm(this.#file, { force: true });
  }
}

interface TakenSnapshot extends Digest {
  readonly position: Position;
}

/** Writes a snapshot to `content`. @param file a temporary file, in a directory that other users cannot read */
export async function takeSnapshot(
  { store }: Replica,
  file: string,
  content: SnapshotContent,
): Promise<TakenSnapshot> {
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => removeStateCopy(file));
  await store.copyTo(file);
  const copy = cleanup.adopt(new StateStore(file), (open) => open.close());
  const replica = new Replica(copy);
  const { position } = replica;
  copy.sql('PRAGMA synchronous = OFF').run();
  for (const table of replica.localTables()) {
    if (table !== 'written_by') copy.sql(`DELETE FROM ${table}`).run();
  }
  const hasFreePages = copy.sql('PRAGMA freelist_count').get()?.['freelist_count'] !== 0;
  copy.close();
  if (hasFreePages) await removeFreePages(file);
  const source = createReadStream(file, { highWaterMark: PIECE_BYTES });
  const digest = await pipeline(source, createGzip(ZLIB_OPTIONS), (gzipped) => content.write(gzipped));
  return { ...digest, position };
}

/** Free pages still hold deleted rows. A thread rewrites the file, which would stop the event loop for seconds. */
async function removeFreePages(file: string): Promise<void> {
  const target = `${file}.compact`;
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => removeStateCopy(target));
  await removeStateCopy(target);
  const options = { name: 'snapshot-vacuum', env: {}, execArgv: [], workerData: { file, target } };
  const [code] = await once(new Worker(VACUUM_THREAD, options), 'exit');
  if (code !== 0) throw new StateError(`the thread that compacts the snapshot exited with code ${code}`);
  await removeStateCopy(file);
  await rename(target, file);
}

/**
 * Accepts a snapshot that lacks records of the replica, and returns what makes up for them.
 * @throws StateError to refuse it
 */
export type ForkReplacement = (snapshot: Replica) => Abandonment;

/**
 * Replaces all shared tables atomically. The caller must have verified that a cluster member signed the content.
 * @throws StateError if the snapshot has a newer schema, or lacks records that this state has
 */
export async function installSnapshot(
  replica: Replica,
  file: string,
  snapshot: {
    readonly cluster: string;
    readonly position: Position;
    readonly content: SnapshotContent;
    /** The origin of the broker that installs it, so that a refusal can name its removal. */
    readonly reader: string;
  },
  replacesFork?: ForkReplacement,
): Promise<void> {
  const { store } = replica;
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => removeStateCopy(file));
  await removeStateCopy(file);
  await pipeline(
    snapshot.content.pieces(),
    createGunzip(ZLIB_OPTIONS),
    createWriteStream(file, NEW_PRIVATE_FILE),
  );
  // Opening the file migrates it to the current schema.
  const copy = cleanup.adopt(new StateStore(file), (open) => open.close());
  const { isSwitchedOver } = copy;
  if (store.isSwitchedOver && !isSwitchedOver) {
    throw new StateError("this broker's state has switched over, but the cluster's snapshot has not");
  }
  if (replacesFork === undefined) {
    requireAllRecords(replica, new Replica(copy), snapshot.reader);
    requireKnownMembers(store, copy);
  }
  const resent = replacesFork?.(new Replica(copy));
  const firstUseTables = copy.firstUseTables();
  copy.close();
  store.sql('ATTACH ? AS snapshot').run(file);
  cleanup.defer(() => void store.sql('DETACH snapshot').run());
  store.transaction(() =>
    store.applying(() => {
      if (isSwitchedOver) store.switchOver();
      store.setFirstUseTables(firstUseTables);
      if (resent !== undefined) replica.abandonHistory(resent);
      for (const table of [...replica.sharedTables(), 'sqlite_sequence']) {
        store.sql(`DELETE FROM main.${table}`).run();
        store.sql(`INSERT INTO main.${table} SELECT * FROM snapshot.${table}`).run();
      }
      replica.beginAt(snapshot.cluster, snapshot.position);
    }),
  );
}

function requireAllRecords(own: Replica, snapshot: Replica, reader: string): void {
  const ahead = own.authors().find((origin) => own.numberOf(origin) > snapshot.numberOf(origin));
  if (ahead === undefined) return;
  const removal = new MemberRows(snapshot.store).all().find(({ origin }) => origin === reader)?.removal;
  if (removal !== undefined) throw removedRefusal(reader, removal.at);
  throw divergedRefusal(
    reader,
    `the cluster has continued without records from ${ahead} that this broker has seen`,
  );
}

/** No journal record drops a member's row, changes its key or undoes its removal. */
function requireKnownMembers(own: StateStore, snapshot: StateStore): void {
  const theirs = new Map(new MemberRows(snapshot).all().map((row) => [row.origin, row]));
  for (const { origin, publicKey, removal } of new MemberRows(own).all()) {
    const row = theirs.get(origin);
    const isKept = row?.publicKey === publicKey && (removal === undefined || row.removal !== undefined);
    if (isKept) continue;
    throw new StartRefusal(
      `the snapshot in the shared database contradicts what this broker knows of ${origin}`,
      [{ page: 'docs/runbooks/database-restored.md' }],
    );
  }
}
