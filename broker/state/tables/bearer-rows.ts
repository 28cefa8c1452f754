/** Which key each bearer token is bound to, until it expires. Rows have digests, never a bearer token itself. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

const HOUR_MS = 3_600_000;

export interface BearerRow {
  /** SHA-256, hex, of the JWT without its signature. */
  readonly digest: string;
  /** 0 for the first key, one more with each rebind. The highest counts. */
  readonly number: number;
  /** Stands for the key and the SPIFFE ID that it is bound to. */
  readonly holder: string;
  /** Issuer and pod uid where it may be bound again; otherwise empty. */
  readonly pod: string;
  /** When it was bound, and when the token expires: milliseconds since the epoch. */
  readonly at: number;
  readonly expires: number;
}

export interface BearerClaim extends Omit<BearerRow, 'number'> {
  /** How often the tokens of `pod` may move to another key within an hour; 0: never. */
  readonly rebindsPerHour: number;
}

/** The rows in force for all claims, in their order, and the digests that moved to this holder now; or the first that is refused. */
export type Bound =
  | { readonly rows: readonly BearerRow[]; readonly moved: readonly string[] }
  | { readonly refused: BearerClaim };

export type BearerStore = Port<Pick<BearerRows, 'bind' | 'last' | 'moved'>>;

export class BearerRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /**
   * Binds the tokens of each attestation, all of them or none, and forgets some that have expired. One durable step for many
   * attestations; no digest may occur twice in one of them.
   */
  bind(attestations: readonly (readonly BearerClaim[])[], now: number): Bound[] {
    return this.#store.transaction(() => {
      // An hour late: rebinds are counted for so long, and clocks differ. More go than can come, and never many at once.
      this.#store
        .sql(
          `DELETE FROM bearer WHERE (digest, number) IN
           (SELECT digest, number FROM bearer WHERE expires < ? ORDER BY expires, digest, number LIMIT ?)`,
        )
        .run(now - HOUR_MS, 16 * attestations.length);
      return attestations.map((claims) => this.#bindAll(claims));
    });
  }

  /** The binding that counts; undefined: the token is not bound. */
  last(digest: string): BearerRow | undefined {
    const row = this.#store
      .sql('SELECT * FROM bearer WHERE digest = ? ORDER BY number DESC LIMIT 1')
      .get(digest);
    return row && ({ ...row } as unknown as BearerRow);
  }

  /** Every binding but the first of each token, the oldest first. */
  moved(): readonly BearerRow[] {
    return this.#store
      .sql('SELECT * FROM bearer WHERE number > 0 ORDER BY at')
      .all() as unknown as BearerRow[];
  }

  /** Whether the row was missing. */
  put({ digest, number, holder, pod, at, expires }: BearerRow): boolean {
    const insert = this.#store.sql('INSERT OR IGNORE INTO bearer VALUES (?, ?, ?, ?, ?, ?)');
    return insert.run(digest, number, holder, pod, at, expires).changes > 0;
  }

  #bindAll(claims: readonly BearerClaim[]): Bound {
    const rows: BearerRow[] = [];
    const moved: string[] = [];
    for (const claim of claims) {
      const { rebindsPerHour, ...wanted } = claim;
      const last = this.last(claim.digest);
      if (last === undefined) rows.push({ ...wanted, number: 0 });
      else if (last.holder === claim.holder) rows.push(last);
      else if (this.#rebinds(claim) + moved.length >= rebindsPerHour) return { refused: claim };
      else {
        rows.push({ ...wanted, number: last.number + 1 });
        moved.push(claim.digest);
      }
    }
    for (const row of rows) this.put(row);
    return { rows, moved };
  }

  #rebinds({ pod, at }: BearerClaim): number {
    const count = this.#store.sql('SELECT count(*) AS n FROM bearer WHERE number > 0 AND pod = ? AND at > ?');
    return Number(count.get(pod, at - HOUR_MS)?.['n']);
  }
}
