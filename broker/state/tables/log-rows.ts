/**
 * What this broker knows of its own log: how far the state agrees with it, and the newest tree that was signed.
 *
 * Local by its nature, and so without a port: another broker has another log, and a log is held against what is remembered
 * before any store but the broker's own disk can be asked.
 */

import { commandName } from '../../common/command-hint.ts';
import { StateError, type StateStore } from '../sqlite/database.ts';

export class LogRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** How many entries of the log the state named `what` is known to agree with; 0 when nobody looked. */
  progress(what: string): number {
    const row = this.#store.sql('SELECT entries FROM log_progress WHERE what = ?').get(what);
    return row === undefined ? 0 : (row as { entries: number }).entries;
  }

  /** Root hash, base64, of those entries; empty where it was not noted. */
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

  /** The first entry that a start would read for any part of the state. */
  leastProgress(): number {
    return Number(this.#store.sql('SELECT min(entries) AS least FROM log_progress').get()?.['least'] ?? 0);
  }

  /** Every part of the state is to be held against the log again, from this entry on. */
  rewindProgress(entries: number): void {
    this.#store.sql("UPDATE log_progress SET entries = min(entries, ?), root_hash = ''").run(entries);
  }

  /** The newest tree that a log is known to have signed. Never goes back. `rootHash` in base64. */
  putSignedTree(origin: string, treeSize: number, rootHash: string): void {
    this.#store
      .sql(
        `INSERT INTO signed_tree (origin, tree_size, root_hash) VALUES (?, ?, ?)
       ON CONFLICT DO UPDATE SET tree_size = excluded.tree_size, root_hash = excluded.root_hash
       WHERE excluded.tree_size > tree_size`,
      )
      .run(origin, treeSize, rootHash);
  }

  /** For an operator's decision alone: otherwise what is remembered only grows. */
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
 * The newest tree that the log's key has signed, as the broker itself remembers it: a log that was rewritten and
 * stripped of its checkpoint would pass for one that was never signed.
 *
 * Written at the first signature, then once a minute and at the end: each write waits for the disk. A crash forgets
 * the last minute, never what came before.
 */
export class SignedTreeMemory {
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

  /** @throws when it is time to write it, and it cannot be written */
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

/** For pruned entries before `gapEnd` that are in no archive. @throws StateError unless a part of the state at `progress` has seen them */
export function requireSeen(progress: number, gapEnd: number): void {
  if (gapEnd > progress)
    throw new StateError(
      `the state has seen ${progress} entries of the log, later ones are pruned, and the archive lacks entry ${gapEnd - 1}: what they shut out is not known. Bring the archive back to audit.retention.archive, or a newer state: ${commandName('restore')} takes one from a backup, or goes on without those entries`,
    );
}
