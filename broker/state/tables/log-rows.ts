/**
 * Stores how far the state is consistent with this broker's audit log, and the log's latest signed tree. These tables
 * have no port: each broker checks its own log against them before any remote store is available.
 */

import { commandName } from '../../base/command-hint.ts';
import { StateError, type StateStore } from '../sqlite/database.ts';

export class LogRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Returns how many audit entries the state's part `what` is known to be consistent with, or 0 if unchecked. */
  progress(what: string): number {
    const row = this.#store.sql('SELECT entries FROM log_progress WHERE what = ?').get(what);
    return row === undefined ? 0 : (row as { entries: number }).entries;
  }

  /** Returns the root hash (base64) over those entries, or an empty string if none was stored. */
  progressRoot(what: string): string {
    return String(
      this.#store.sql('SELECT root_hash FROM log_progress WHERE what = ?').get(what)?.['root_hash'] ?? '',
    );
  }

  putProgress(what: string, entries: number, rootHash = ''): void {
    this.#store
      .sql('REPLACE INTO log_progress (what, entries, root_hash) VALUES (?, ?, ?)')
      .run(what, entries, rootHash);
  }

  /** Returns the first entry that startup would have to read for any part of the state. */
  leastProgress(): number {
    return Number(this.#store.sql('SELECT min(entries) AS least FROM log_progress').get()?.['least'] ?? 0);
  }

  /** Makes every part of the state be compared with the audit log again, from this entry on. */
  rewindProgress(entries: number): void {
    this.#store.sql("UPDATE log_progress SET entries = min(entries, ?), root_hash = ''").run(entries);
  }

  /** Stores the log's latest signed tree. The size never decreases. `rootHash` is base64. */
  putSignedTree(origin: string, treeSize: number, rootHash: string): void {
    this.#store
      .sql(
        `INSERT INTO signed_tree (origin, tree_size, root_hash) VALUES (?, ?, ?)
       ON CONFLICT DO UPDATE SET tree_size = excluded.tree_size, root_hash = excluded.root_hash
       WHERE excluded.tree_size > tree_size`,
      )
      .run(origin, treeSize, rootHash);
  }

  /** Call only on an operator's explicit decision. Otherwise the stored tree may only grow. */
  forgetSignedTree(origin: string): void {
    this.#store.sql('DELETE FROM signed_tree WHERE origin = ?').run(origin);
  }

  signedTree(origin: string): { readonly treeSize: number; readonly rootHash: string } | undefined {
    return this.#store
      .sql('SELECT tree_size AS treeSize, root_hash AS rootHash FROM signed_tree WHERE origin = ?')
      .get(origin) as { treeSize: number; rootHash: string } | undefined;
  }
}

interface SignedTree {
  readonly treeSize: number;
  readonly rootHash: Uint8Array;
}

const STORE_EVERY_MS = 60_000;

/**
 * Keeps the latest signed tree outside the audit log, so that a rewritten log without its checkpoint cannot pass as
 * never signed. Writes fsync, so they happen at the first signature, once a minute, and at shutdown.
 */
export class LastSignedTree {
  readonly #rows: LogRows;
  readonly #origin: string;
  readonly #now: () => number;
  #storedAt: number | undefined;
  #unstored: SignedTree | undefined;

  constructor(store: StateStore, origin: string, now: () => number = () => performance.now()) {
    this.#rows = new LogRows(store);
    this.#origin = origin;
    this.#now = now;
  }

  get last(): SignedTree | undefined {
    const found = this.#rows.signedTree(this.#origin);
    return found && { treeSize: found.treeSize, rootHash: Buffer.from(found.rootHash, 'base64') };
  }

  /** @throws if a write is due and fails */
  signed(tree: SignedTree): void {
    this.#unstored = tree;
    if (this.#storedAt === undefined || this.#now() - this.#storedAt >= STORE_EVERY_MS) this.flush();
  }

  flush(): void {
    if (this.#unstored === undefined) return;
    const { treeSize, rootHash } = this.#unstored;
    this.#rows.putSignedTree(this.#origin, treeSize, Buffer.from(rootHash).toString('base64'));
    this.#unstored = undefined;
    this.#storedAt = this.#now();
  }
}

/** @throws StateError unless `progress` covers the pruned, unarchived entries before `gapEnd` */
export function requireSeen(progress: number, gapEnd: number): void {
  if (gapEnd > progress)
    throw new StateError(
      `the state has seen ${progress} entries of the audit log, later ones are pruned, and the archive lacks entry ${gapEnd - 1}, so restrictions in them cannot be recovered. Restore the archive to audit.retention.archive, or use a newer state: ${commandName('restore')} takes one from a backup, or continues without those entries`,
    );
}
