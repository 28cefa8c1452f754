/** Stores bulk rotation plans with their keys in order. Each key's progress is in its `RotationRow` and the catalog. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import { type PlannedChanges, type RotationRow, RotationRows } from './rotation-rows.ts';

/** `RotationPlans` keeps its `changes` in a record, which outlasts the rotations without preventing a rollback. */
export interface PlanTerms extends PlannedChanges {
  readonly id: string;
  /** The operator's selectors, sorted. */
  readonly selectors: readonly string[];
  /** Unix milliseconds. */
  readonly startedAt: number;
  /** Unix milliseconds, or 0 for no deadline. */
  readonly deadline: number;
  /** The maximum number of keys that may have a new version awaiting activation at once. 0 means unlimited. */
  readonly atMost: number;
  readonly isPaused: boolean;
  readonly by: string;
  readonly reason: string;
}

export interface PlanKey {
  readonly key: string;
  /** The version to replace. */
  readonly version: number;
  /** The position in the plan. The lowest rotates first. */
  readonly place: number;
}

export interface PlanRow extends PlanTerms {
  /** Ordered by `place`. */
  readonly keys: readonly PlanKey[];
}

export type PlanStore = Port<PlanRows>;

export class PlanRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Oldest first. */
  all(): readonly PlanRow[] {
    const rows = this.#store
      .sql(
        `SELECT id, selectors, started_at AS startedAt, deadline, at_most AS atMost, paused, by, reason, algorithm
         FROM rotation_plan ORDER BY started_at, id`,
      )
      .all() as unknown as readonly (Omit<PlanTerms, 'selectors' | 'isPaused'> & {
      selectors: string;
      paused: number;
    })[];
    const keysOf = this.#store.sql(
      'SELECT key, version, place FROM rotation_plan_key WHERE plan = ? ORDER BY place',
    );
    return rows.map(({ selectors, paused, ...row }) => ({
      ...row,
      selectors: JSON.parse(selectors) as string[],
      isPaused: paused === 1,
      keys: keysOf.all(row.id) as unknown as PlanKey[],
    }));
  }

  /** Atomically starts the rotations, creating the plan with its first key. Returns the keys not already rotating. */
  add(plan: PlanTerms, keys: readonly (PlanKey & { readonly rotation: RotationRow })[]): readonly string[] {
    const { id, selectors, startedAt, deadline, atMost, isPaused, by, reason, algorithm } = plan;
    const rotations = new RotationRows(this.#store);
    return this.#store.transaction(() => {
      const taken = keys.filter(({ rotation }) => rotations.begin(rotation));
      if (taken.length > 0)
        this.#store
          .sql('INSERT INTO rotation_plan VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO NOTHING')
          .run(
            id,
            JSON.stringify(selectors),
            startedAt,
            deadline,
            atMost,
            Number(isPaused),
            by,
            reason,
            algorithm,
          );
      for (const { key, version, place } of taken)
        this.#store.sql('INSERT INTO rotation_plan_key VALUES (?, ?, ?, ?)').run(id, key, version, place);
      return taken.map(({ key }) => key);
    });
  }

  pause(id: string, isPaused: boolean): void {
    this.#store.sql('UPDATE rotation_plan SET paused = ? WHERE id = ?').run(Number(isPaused), id);
  }

  /** Ends all rotations of the plan at their current step. @returns how many were ended */
  cancel(id: string): number {
    return this.#store.transaction(() => {
      const ended = Number(this.#store.sql('DELETE FROM rotation WHERE plan = ?').run(id).changes);
      if (!this.#store.hasTable('rotation_change')) return ended;
      this.#store.changeTable('rotation_change', () =>
        this.#store.sql('DELETE FROM rotation_change WHERE key NOT IN (SELECT key FROM rotation)').run(),
      );
      return ended;
    });
  }
}
