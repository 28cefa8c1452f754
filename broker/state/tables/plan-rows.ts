/** Bulk plans: which keys each has selected, and in which order. How far each key is, its `RotationRow` and the catalog say. */

import type { StateStore } from '../sqlite/database.ts';
import type { Port } from '../sqlite/port.ts';
import { type RotationRow, RotationRows } from './rotation-rows.ts';

export interface PlanTerms {
  readonly id: string;
  /** As the operator wrote them, sorted. */
  readonly selectors: readonly string[];
  /** Milliseconds of the Unix epoch. */
  readonly startedAt: number;
  /** The same; 0: none. */
  readonly deadline: number;
  /** Keys between the making of their next version and its use, at a time; 0: any number. */
  readonly atMost: number;
  /** That it switches its keys to; empty: each keeps its own. */
  readonly algorithm: string;
  readonly isPaused: boolean;
  readonly by: string;
  readonly reason: string;
}

export interface PlanKey {
  readonly key: string;
  /** The one that is to be replaced. */
  readonly version: number;
  /** The lowest goes first. */
  readonly place: number;
}

export interface PlanRow extends PlanTerms {
  /** By place. */
  readonly keys: readonly PlanKey[];
}

export type PlanStore = Port<PlanRows>;

export class PlanRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** The oldest first. */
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

  /**
   * Begins the rotations and puts their keys into the plan, which is made with its first key: all in one step.
   *
   * @returns the keys that it has taken; the others rotate already
   */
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

  /** Ends all rotations of the plan where they are. @returns how many there were */
  cancel(id: string): number {
    return Number(this.#store.sql('DELETE FROM rotation WHERE plan = ?').run(id).changes);
  }
}
