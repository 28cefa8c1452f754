/**
 * How far approvals are used: each use has a number, no number is above the budget, and no two uses that count have the
 * same one.
 */

import type { StateStore } from '../sqlite/database.ts';

/**
 * Uses that count; the highest number that was ever taken, which never goes down; and the numbers that were given back
 * and are taken first, as a JSON list.
 */
export interface UseCount {
  readonly used: number;
  readonly taken: number;
  readonly returned: string;
}

/** How and by whom an approval was closed, as its row says it. */
export interface ApprovalEnding {
  readonly state: string;
  readonly reason: string;
  readonly by: string;
  /** Milliseconds of the Unix epoch. */
  readonly at: number;
}

export const NEXT_CHANGE = '(SELECT coalesce(max(change), 0) + 1 FROM approval)';
const OPEN_AGAIN: ApprovalEnding = { state: 'approved', reason: '', by: '', at: 0 };

/** The next `count` numbers, or as many as a budget of `uses` has left. */
export function freeNumbers({ used, taken, returned }: UseCount, uses: number, count: number): number[] {
  const left = Math.max(0, Math.min(count, uses - used));
  const again = numbersIn(returned).slice(0, left);
  const fresh = Math.min(left - again.length, uses - taken);
  return [...again, ...Array.from({ length: Math.max(0, fresh) }, (_, i) => taken + 1 + i)];
}

/** Once these are taken; undefined: one of them is not free. */
export function withTaken(
  { used, taken, returned }: UseCount,
  numbers: readonly number[],
): UseCount | undefined {
  const free = new Set(numbersIn(returned));
  const fresh = numbers.filter((number) => !free.delete(number));
  if (fresh.some((number, i) => number !== taken + 1 + i)) return undefined;
  return {
    used: used + numbers.length,
    taken: taken + fresh.length,
    returned: JSON.stringify([...free]),
  };
}

/** Once these are given back. One that is free already changes nothing. */
export function withReturned({ used, taken, returned }: UseCount, numbers: readonly number[]): UseCount {
  const free = numbersIn(returned);
  const back = numbers.filter((number) => number <= taken && !free.includes(number));
  const all = [...free, ...back].sort((a, b) => a - b);
  return { used: Math.max(0, used - back.length), taken, returned: JSON.stringify(all) };
}

/** Whether the row says that this number was given back: then no use of it ran. */
export function isReturned({ returned }: UseCount, number: number): boolean {
  return numbersIn(returned).includes(number);
}

export function numbersIn(returned: string): number[] {
  return JSON.parse(returned) as number[];
}

/** Within the transaction of whoever calls. */
export class UseRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Undefined: there is no such approval, or it is not open. */
  ofOpen(id: string): UseCount | undefined {
    return this.#store
      .sql(`SELECT used, taken, returned FROM approval WHERE id = ? AND state IN ('open', 'approved')`)
      .get(id) as UseCount | undefined;
  }

  put(id: string, { used, taken, returned }: UseCount): void {
    this.#store
      .sql('UPDATE approval SET used = ?, taken = ?, returned = ? WHERE id = ?')
      .run(used, taken, returned, id);
  }

  /** Somebody would have ended it, had it not been used up. The first reason stays. */
  seal(id: string, reason: string, by: string): void {
    this.#store
      .sql(
        `UPDATE approval SET reason = ?, closed_by = ?, change = ${NEXT_CHANGE}
         WHERE id = ? AND state = 'used' AND reason = ''`,
      )
      .run(reason, by, id);
  }

  /**
   * By their numbers. What was used up is approved again, or ends like this; what was closed otherwise stays that, and what was
   * sealed expires.
   */
  give(id: string, numbers: readonly number[], ending: ApprovalEnding = OPEN_AGAIN): void {
    const count = this.#store.sql('SELECT used, taken, returned FROM approval WHERE id = ?').get(id);
    if (count === undefined) return;
    this.put(id, withReturned(count as unknown as UseCount, numbers));
    this.#store
      .sql(
        `UPDATE approval SET state = 'expired', change = ${NEXT_CHANGE} WHERE id = ? AND state = 'used' AND reason <> ''`,
      )
      .run(id);
    this.#store
      .sql(
        `UPDATE approval SET state = ?, reason = ?, closed_by = ?, closed_at = ?, change = ${NEXT_CHANGE}
         WHERE id = ? AND state = 'used'`,
      )
      .run(ending.state, ending.reason, ending.by, ending.at, id);
  }
}
