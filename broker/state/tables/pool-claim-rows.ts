/**
 * Stores who has claimed which pool key. A row is never deleted, so no key is handed out twice.
 *
 * The rows live in `guard_value`, under two histories that no guard can have.
 */

import { isPoolKeyName } from '../../../policy/names/pool-key-name.ts';
import type { StateStore } from '../sqlite/database.ts';

/** Maps a key's name to its row as JSON. */
const BY_KEY = -1;
/** Maps a workload and its request id to a key's name. */
const BY_REQUEST = -2;

export interface PoolClaim {
  readonly key: string;
  readonly state: 'claimed' | 'released';
  readonly version: number;
  /** The claimant's SPIFFE ID. */
  readonly workload: string;
  /** This field and the next two are in hex, and may be empty. */
  readonly request: string;
  readonly id: string;
  readonly label: string;
}

/** A `spent` key may have had a claim that was lost. */
type PoolRow = PoolClaim | { readonly key: string; readonly state: 'spent' };

export class PoolClaimRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  find(key: string): PoolRow | undefined {
    const text = this.#get(BY_KEY, key);
    return text === undefined ? undefined : (JSON.parse(text) as PoolRow);
  }

  ofRequest(workload: string, request: string): PoolClaim | undefined {
    const key = this.#get(BY_REQUEST, `${workload} ${request}`);
    const row = key === undefined ? undefined : this.find(key);
    return row?.state === 'spent' ? undefined : row;
  }

  /** Returns the names of all keys that have a row, including keys that a restore has lost. */
  names(): readonly string[] {
    return this.#store
      .sql('SELECT CAST(hash AS TEXT) AS name FROM guard_value WHERE history = ?')
      .all(BY_KEY)
      .map(({ name }) => String(name));
  }

  /** Returns the pool keys that have no row. */
  unclaimed(): readonly string[] {
    return this.#store
      .sql('SELECT DISTINCT name FROM key_version ORDER BY name')
      .all()
      .map(({ name }) => String(name))
      .filter((name) => isPoolKeyName(name) && this.find(name) === undefined);
  }

  /** Returns false, without writing, if the key has a row or is not active, or if the request already has a key. */
  take(claim: PoolClaim): boolean {
    return this.#store.transaction(() => {
      if (this.find(claim.key) !== undefined) return false;
      if (this.ofRequest(claim.workload, claim.request) !== undefined) return false;
      const active = this.#store
        .sql("SELECT 1 FROM key_version WHERE name = ? AND version = ? AND state = 'active'")
        .get(claim.key, claim.version);
      if (active === undefined) return false;
      this.#putClaim(claim);
      return true;
    });
  }

  /** Idempotent. Changes nothing unless `workload` is the claimant. */
  release(key: string, workload: string): void {
    const row = this.find(key);
    if (row?.state !== 'claimed' || row.workload !== workload) return;
    this.#putClaim({ ...row, state: 'released' });
  }

  /** Stores a claim from the audit log or from lost records. It never undoes a release. Returns true if it wrote. */
  keep(claim: PoolClaim): boolean {
    const row = this.find(claim.key);
    if (row === undefined || row.state === 'spent') {
      this.#store.transaction(() => this.#putClaim(claim));
      return true;
    }
    if (row.state === 'released') return false;
    const isSame = row.workload === claim.workload && row.request === claim.request;
    if (isSame && claim.state === 'claimed') return false;
    // If two histories gave the key to different claimants, neither may use it.
    this.#putClaim({ ...row, state: 'released' });
    return true;
  }

  /** Spends the key unless it has a row. Returns true if it wrote. */
  spend(key: string): boolean {
    if (this.find(key) !== undefined) return false;
    this.#put(BY_KEY, key, JSON.stringify({ key, state: 'spent' }));
    return true;
  }

  spendUnclaimed(): void {
    this.#store.transaction(() => {
      for (const key of this.unclaimed()) this.spend(key);
    });
  }

  #putClaim({ key, state, version, workload, request, id, label }: PoolClaim): void {
    this.#put(BY_KEY, key, JSON.stringify({ key, state, version, workload, request, id, label }));
    if (request !== '') this.#put(BY_REQUEST, `${workload} ${request}`, key);
  }

  #get(history: number, name: string): string | undefined {
    const row = this.#store
      .sql('SELECT CAST(content AS TEXT) AS text FROM guard_value WHERE history = ? AND hash = ?')
      .get(history, Buffer.from(name));
    return row && String(row['text']);
  }

  #put(history: number, name: string, text: string): void {
    this.#store
      .sql(
        'INSERT INTO guard_value (history, hash, content) VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET content = excluded.content',
      )
      .run(history, Buffer.from(name), Buffer.from(text));
  }
}
