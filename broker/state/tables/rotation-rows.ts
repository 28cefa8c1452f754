/** Stores the key rotations in progress, one row per key. */

import { decodeTokenColumn, encodeRotation } from '../encodings/rotation-confirmation.ts';
import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

export interface RotationRow {
  readonly key: string;
  /** The new version, or 0 until it is created. */
  readonly version: number;
  /** The next step to perform. */
  readonly step: string;
  /** When the rotation reached this step, in Unix milliseconds. */
  readonly since: number;
  /** The time between the new version's creation and its activation. */
  readonly overlapMs: number;
  /** How long the previous version stays active after that. By default, until all that it issued has expired. */
  readonly keepMs: number | undefined;
  /** How long to wait after the overlap for workloads that have not fetched the new version. By default, not at all. */
  readonly waitMs: number | undefined;
  readonly isPaused: boolean;
  /** The operator's SPIFFE ID, or `lastmile` if the policy triggered the rotation. */
  readonly by: string;
  readonly reason: string;
  /** What the new version has differently, from `encodeKeyChanges`. Once it exists, only its algorithm. */
  readonly algorithm: string;
  /** Switches to `algorithm` even if workloads have not declared support for it. */
  readonly overruleWorkloads?: true | undefined;
  /** The id of its bulk plan, or empty. */
  readonly plan: string;
  /** For the log key, the token on which to create the new version. */
  readonly token?: string;
  /** The version whose activation was confirmed. It has no effect once `version` differs. Not for the log key. */
  readonly confirmedVersion?: number;
}

/** A key has at most one rotation at a time across the cluster. */
export type RotationStore = Port<RotationRows>;

/** A new rotation may replace one that only awaits the old version's deactivation, possibly months away. */
export function isSupersedable({ step, isPaused }: RotationRow): boolean {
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
    token: encodeRotation(row).token ?? null,
  };
}

export class RotationRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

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
      'keepMs' | 'waitMs' | 'isPaused' | 'token' | 'confirmedVersion'
    > & {
      readonly token: string | null;
      readonly keepMs: number | null;
      readonly waitMs: number | null;
      readonly paused: number;
      readonly overrules: number;
    })[];
    return rows.map(({ paused, overrules, keepMs, waitMs, token, ...row }) => ({
      ...row,
      ...decodeTokenColumn(token),
      keepMs: keepMs ?? undefined,
      waitMs: waitMs ?? undefined,
      isPaused: paused === 1,
      overruleWorkloads: overrules === 1 || undefined,
    }));
  }

  /** Returns false if the key is already rotating. Replaces a rotation for which `isSupersedable` is true. */
  begin(row: RotationRow): boolean {
    const { changes } = this.#store
      .sql(
        `INSERT INTO rotation (key, ${COLUMNS}) VALUES (:key, ${VALUES})
         ON CONFLICT DO UPDATE SET (${COLUMNS}) = (${VALUES}) WHERE step = 'deactivate' AND paused = 0`,
      )
      .run(valuesOf(row));
    return changes === 1;
  }

  /** Returns false if the rotation has ended, or no longer equals `before`. */
  change(row: RotationRow, before?: RotationRow): boolean {
    if (!this.#isUnchanged(before)) return false;
    return (
      this.#store.sql(`UPDATE rotation SET (${COLUMNS}) = (${VALUES}) WHERE key = :key`).run(valuesOf(row))
        .changes === 1
    );
  }

  /** Returns false if version `inactive` has been activated, or the row no longer equals `before`. */
  end(key: string, before?: RotationRow, inactive = 0): boolean {
    const active = this.#store.sql(
      "SELECT 1 FROM key_version WHERE name = ? AND version = ? AND state = 'active'",
    );
    if (!this.#isUnchanged(before) || active.get(key, inactive) !== undefined) return false;
    this.#store.sql('DELETE FROM rotation WHERE key = ?').run(key);
    return true;
  }

  #isUnchanged(before: RotationRow | undefined): boolean {
    if (before === undefined) return true;
    const [now] = this.all(before.key);
    return now !== undefined && JSON.stringify(valuesOf(now)) === JSON.stringify(valuesOf(before));
  }
}
