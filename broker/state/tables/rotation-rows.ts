/** Rotations of keys that are under way: one row a key. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export interface RotationRow {
  readonly key: string;
  /** The next version; 0: it is not made yet. */
  readonly version: number;
  /** What is done next. */
  readonly step: string;
  /** Milliseconds of the Unix epoch: since when that is what is next. */
  readonly since: number;
  /** Milliseconds between the making of the next version and its use. */
  readonly overlapMs: number;
  /** Milliseconds for which the one before stays active then; undefined: as long as what it made lives. */
  readonly keepMs: number | undefined;
  /** Milliseconds that it waits after that for workloads that do not know the next version; undefined: for nobody. */
  readonly waitMs: number | undefined;
  readonly isPaused: boolean;
  /** SPIFFE ID of the operator, or `lastmile` where the policy wants it. */
  readonly by: string;
  readonly reason: string;
  /** Of the next version; empty: the same. */
  readonly algorithm: string;
  /** It switches to `algorithm` whatever workloads have stated. */
  readonly overruleWorkloads?: true | undefined;
  /** Id of the bulk plan that it belongs to; empty: none. */
  readonly plan: string;
  /** For the log's key: name of the token on which the next version is made. */
  readonly token?: string;
}

/** A key rotates once at a time, whichever broker began it. */
export type RotationStore = Port<RotationRows>;

/** The next version is in use, and only the one before is left to deactivate, perhaps in months: another rotation takes that over. */
export function givesWay({ step, isPaused }: RotationRow): boolean {
  return step === 'deactivate' && !isPaused;
}

const COLUMNS =
  'version, step, since, overlap_ms, keep_ms, wait_ms, paused, by, reason, algorithm, plan, overrules, token';
const VALUES =
  ':version, :step, :since, :overlapMs, :keepMs, :waitMs, :paused, :by, :reason, :algorithm, :plan, :overrules, :token';

function valuesOf(row: RotationRow): Record<string, string | number | null> {
  const {
    key,
    version,
    step,
    since,
    overlapMs,
    keepMs = null,
    waitMs = null,
    by,
    reason,
    algorithm,
    plan,
  } = row;
  return {
    key,
    version,
    step,
    since,
    overlapMs,
    keepMs,
    waitMs,
    paused: Number(row.isPaused),
    overrules: row.overruleWorkloads ? 1 : 0,
    by,
    reason,
    algorithm,
    plan,
    token: row.token ?? null,
  };
}

export class RotationRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** @param key that of this one alone */
  all(key?: string): readonly RotationRow[] {
    const [where, values] = key === undefined ? ['', []] : ['WHERE key = ?', [key]];
    const rows = this.#store
      .sql(
        `SELECT key, version, step, since, overlap_ms AS overlapMs, keep_ms AS keepMs, wait_ms AS waitMs, paused, by, reason,
           algorithm, plan, overrules, token
         FROM rotation ${where} ORDER BY key`,
      )
      .all(...values) as unknown as readonly (Omit<
      RotationRow,
      'keepMs' | 'waitMs' | 'isPaused' | 'token'
    > & {
      readonly token: string | null;
      readonly keepMs: number | null;
      readonly waitMs: number | null;
      readonly paused: number;
      readonly overrules: number;
    })[];
    return rows.map(({ paused, overrules, keepMs, waitMs, token, ...row }) => ({
      ...row,
      ...(token === null ? {} : { token }),
      keepMs: keepMs ?? undefined,
      waitMs: waitMs ?? undefined,
      isPaused: paused === 1,
      overruleWorkloads: overrules === 1 || undefined,
    }));
  }

  /** False: the key rotates already. A rotation that `givesWay` is replaced. */
  begin(row: RotationRow): boolean {
    const { changes } = this.#store
      .sql(
        `INSERT INTO rotation (key, ${COLUMNS}) VALUES (:key, ${VALUES})
         ON CONFLICT DO UPDATE SET (${COLUMNS}) = (${VALUES}) WHERE step = 'deactivate' AND paused = 0`,
      )
      .run(valuesOf(row));
    return changes === 1;
  }

  /** False: there is none any more, or it is no longer `before`. */
  change(row: RotationRow, before?: RotationRow): boolean {
    if (!this.#isStill(before)) return false;
    return (
      this.#store.sql(`UPDATE rotation SET (${COLUMNS}) = (${VALUES}) WHERE key = :key`).run(valuesOf(row))
        .changes === 1
    );
  }

  /**
   * @param inactive a version that must not have been activated meanwhile
   * @returns false: it was, or the row is no longer `before`
   */
  end(key: string, before?: RotationRow, inactive = 0): boolean {
    const active = this.#store.sql(
      "SELECT 1 FROM key_version WHERE name = ? AND version = ? AND state = 'active'",
    );
    if (!this.#isStill(before) || active.get(key, inactive) !== undefined) return false;
    this.#store.sql('DELETE FROM rotation WHERE key = ?').run(key);
    return true;
  }

  #isStill(before: RotationRow | undefined): boolean {
    if (before === undefined) return true;
    const [now] = this.all(before.key);
    return now !== undefined && JSON.stringify(valuesOf(now)) === JSON.stringify(valuesOf(before));
  }
}
