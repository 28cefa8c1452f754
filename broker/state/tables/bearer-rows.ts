/**
 * Stores the key that each bearer token is bound to, until the token expires. Rows hold digests, never the tokens.
 * The table also holds the records of `RecordStore`, which is the only way to keep other state here.
 */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import { AbsenceRows } from './absence-rows.ts';

const HOUR_MS = 3_600_000;

export interface BearerRow {
  /** The SHA-256 (hex) of the JWT without its signature. */
  readonly digest: string;
  /** 0 for the first binding, incremented by each rebind. The highest number is the current binding. */
  readonly number: number;
  /** Identifies the key and SPIFFE ID that the token is bound to. */
  readonly holder: string;
  /** The issuer and pod UID if the token may be rebound, otherwise empty. */
  readonly pod: string;
  /** When the token was bound, in Unix milliseconds like `expires`. */
  readonly at: number;
  readonly expires: number;
}

export interface BearerClaim extends Omit<BearerRow, 'number'> {
  /** The number of rebinds allowed per hour for the tokens of `pod`. 0 allows none. */
  readonly rebindsPerHour: number;
  /** The token's `iat` in Unix milliseconds, if it has one. It is not stored. */
  readonly issuedAt?: number | undefined;
}

/**
 * Either each claim's current binding, in order, and the digests just rebound, or the first refused claim. `absent`
 * lists the members that it waits for, because they may have bound its token in lost records.
 */
export type BearerBindResult =
  | { readonly rows: readonly BearerRow[]; readonly moved: readonly string[] }
  | { readonly refused: BearerClaim; readonly absent?: readonly { readonly origin: string }[] };

export type BearerStore = Port<Pick<BearerRows, 'bind' | 'last' | 'moved'>>;

export class BearerRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /**
   * Binds the tokens of each attestation, all or none, and prunes some expired rows. All attestations share one
   * transaction. A digest must not occur twice within one attestation.
   */
  bind(attestations: readonly (readonly BearerClaim[])[], now: number): BearerBindResult[] {
    return this.#store.transaction(() => {
      // Keep rows an hour past expiry, for the rebind count and clock skew. Pruning is bounded but outpaces inserts.
      this.#store
        .sql(
          `DELETE FROM bearer WHERE (digest, number) IN
           (SELECT digest, number FROM bearer WHERE expires < ? ORDER BY expires, digest, number LIMIT ?)`,
        )
        .run(now - HOUR_MS, 16 * attestations.length);
      return attestations.map((claims) => this.#bindAll(claims));
    });
  }

  last(digest: string): BearerRow | undefined {
    const row = this.#store
      .sql('SELECT * FROM bearer WHERE digest = ? ORDER BY number DESC LIMIT 1')
      .get(digest);
    return row && ({ ...row } as unknown as BearerRow);
  }

  /** Returns the rows whose `digest` starts with `path` and a slash, by a range scan: `0` follows `/` in ASCII. */
  under(path: string): readonly BearerRow[] {
    return this.#store
      .sql('SELECT * FROM bearer WHERE digest > ? AND digest < ? ORDER BY digest')
      .all(`${path}/`, `${path}0`) as unknown as BearerRow[];
  }

  /** Returns all rebinds, oldest first. */
  moved(): readonly BearerRow[] {
    return this.#store
      .sql('SELECT * FROM bearer WHERE number > 0 ORDER BY at')
      .all() as unknown as BearerRow[];
  }

  /** Inserts the row if it is missing, and returns true if so. */
  put({ digest, number, holder, pod, at, expires }: BearerRow): boolean {
    const insert = this.#store.sql('INSERT OR IGNORE INTO bearer VALUES (?, ?, ?, ?, ?, ?)');
    return insert.run(digest, number, holder, pod, at, expires).changes > 0;
  }

  #bindAll(claims: readonly BearerClaim[]): BearerBindResult {
    const rows: BearerRow[] = [];
    const moved: string[] = [];
    const absences = new AbsenceRows(this.#store);
    for (const claim of claims) {
      const { rebindsPerHour, issuedAt = 0, ...wanted } = claim;
      const last = this.last(claim.digest);
      if (last?.holder === claim.holder) {
        rows.push(last);
        continue;
      }
      const isRebind = last !== undefined;
      if (isRebind && this.#rebinds(claim) + moved.length >= rebindsPerHour) return { refused: claim };
      if (absences.mayHaveSeen(issuedAt)) return { refused: claim, absent: absences.unresolved() };
      rows.push({ ...wanted, number: (last?.number ?? -1) + 1 });
      if (isRebind) moved.push(claim.digest);
    }
    for (const row of rows) this.put(row);
    return { rows, moved };
  }

  #rebinds({ pod, at }: BearerClaim): number {
    const count = this.#store.sql('SELECT count(*) AS n FROM bearer WHERE number > 0 AND pod = ? AND at > ?');
    return Number(count.get(pod, at - HOUR_MS)?.['n']);
  }
}

/** Returns the time of the latest binding under each `path/NAME/`, where every name has `length` characters. */
export function latestBindings(
  store: StateStore,
  path: string,
  length: number,
): { name: string; at: number }[] {
  return store
    .sql(
      'SELECT substr(digest, ?, ?) AS name, max(at) AS at FROM bearer WHERE digest > ? AND digest < ? GROUP BY name',
    )
    .all(path.length + 2, length, `${path}/`, `${path}0`) as unknown as { name: string; at: number }[];
}
