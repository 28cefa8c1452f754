/** Stores the key rotations in progress, one row per key. */

import { decodeTokenColumn, encodeRotation } from '../encodings/rotation-confirmation.ts';
import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';

/** The settings that a key's next version has differently. An absent one stays as it is. */
export interface KeyChanges {
  /** Switches to this algorithm unless the key has it already, even among others. */
  readonly algorithm?: string;
  /** Exactly these, by their canonical names. */
  readonly algorithms?: readonly string[];
  /** Token names. */
  readonly tokens?: readonly string[];
  readonly modulusBits?: number;
  readonly verify?: string;
  readonly rawSigning?: boolean;
}

/** The part of a rotation or plan that says what its new versions have differently. */
export interface PlannedChanges {
  /** The new version's algorithm. Empty if it is unchanged, or if `changes` is set. */
  readonly algorithm: string;
  /** Set if more changes than one algorithm, which not every release can apply. A rotation drops it with its first step. */
  readonly changes?: KeyChanges | undefined;
}

export function plannedChanges(changes: KeyChanges): PlannedChanges {
  const { algorithm = '', ...others } = changes;
  return Object.keys(others).length === 0 ? { algorithm } : { algorithm: '', changes };
}

export function changesOf({ algorithm, changes }: PlannedChanges): KeyChanges {
  return changes ?? (algorithm === '' ? {} : { algorithm });
}

export interface RotationRow extends PlannedChanges {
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
      ...this.#changesField(row.key),
      ...decodeTokenColumn(token),
      keepMs: keepMs ?? undefined,
      waitMs: waitMs ?? undefined,
      isPaused: paused === 1,
      overruleWorkloads: overrules === 1 || undefined,
    }));
  }

  /** Returns false if the key is already rotating. Replaces a rotation for which `isSupersedable` is true. */
  begin(row: RotationRow): boolean {
    return this.#write(
      `INSERT INTO rotation (key, ${COLUMNS}) VALUES (:key, ${VALUES})
       ON CONFLICT DO UPDATE SET (${COLUMNS}) = (${VALUES}) WHERE step = 'deactivate' AND paused = 0`,
      row,
    );
  }

  /** Returns false if the rotation has ended, or no longer equals `before`. */
  change(row: RotationRow, before?: RotationRow): boolean {
    if (!this.#isUnchanged(before)) return false;
    return this.#write(`UPDATE rotation SET (${COLUMNS}) = (${VALUES}) WHERE key = :key`, row);
  }

  /** Returns false if version `inactive` has been activated, or the row no longer equals `before`. */
  end(key: string, before?: RotationRow, inactive = 0): boolean {
    const active = this.#store.sql(
      "SELECT 1 FROM key_version WHERE name = ? AND version = ? AND state = 'active'",
    );
    if (!this.#isUnchanged(before) || active.get(key, inactive) !== undefined) return false;
    this.#store.transaction(() => {
      this.#store.sql('DELETE FROM rotation WHERE key = ?').run(key);
      this.#putChanges(key, undefined);
    });
    return true;
  }

  #write(statement: string, row: RotationRow): boolean {
    return this.#store.transaction(() => {
      if (this.#store.sql(statement).run(valuesOf(row)).changes !== 1) return false;
      this.#putChanges(row.key, row.changes);
      return true;
    });
  }

  #changesField(key: string): Pick<RotationRow, 'changes'> {
    if (!this.#store.hasTable('rotation_change')) return {};
    const row = this.#store.sql('SELECT changes FROM rotation_change WHERE key = ?').get(key);
    return row === undefined ? {} : { changes: JSON.parse(String(row['changes'])) as KeyChanges };
  }

  #putChanges(key: string, changes: KeyChanges | undefined): void {
    if (changes === undefined && !this.#store.hasTable('rotation_change')) return;
    this.#store.changeTable('rotation_change', () => {
      if (changes === undefined) this.#store.sql('DELETE FROM rotation_change WHERE key = ?').run(key);
      else this.#store.sql('REPLACE INTO rotation_change VALUES (?, ?)').run(key, JSON.stringify(changes));
    });
  }

  #isUnchanged(before: RotationRow | undefined): boolean {
    if (before === undefined) return true;
    const [now] = this.all(before.key);
    return now !== undefined && JSON.stringify(valuesOf(now)) === JSON.stringify(valuesOf(before));
  }
}
