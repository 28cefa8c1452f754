/** Tracks numbered uses of approvals. No number exceeds the allowed total, and no two unreleased uses share one. */

import type { StateStore } from '../sqlite/database.ts';

/**
 * `used` counts the unreleased uses. `taken` is the highest number ever reserved, and never decreases. `returned` is a
 * JSON list of released or skipped numbers, which are reused first.
 */
export interface UseCount {
  readonly used: number;
  readonly taken: number;
  readonly returned: string;
}

export interface ApprovalEnding {
  readonly state: string;
  readonly reason: string;
  readonly by: string;
  /** Unix milliseconds. */
  readonly at: number;
}

export const NEXT_CHANGE = '(SELECT coalesce(max(change), 0) + 1 FROM approval)';
const OPEN_AGAIN: ApprovalEnding = { state: 'approved', reason: '', by: '', at: 0 };

/** Returns the next `count` free numbers, or fewer if the total of `uses` does not allow that many. */
export function freeNumbers({ used, taken, returned }: UseCount, uses: number, count: number): number[] {
  const left = Math.max(0, Math.min(count, uses - used));
  const again = numbersIn(returned).slice(0, left);
  const fresh = Math.min(left - again.length, uses - taken);
  return [...again, ...Array.from({ length: Math.max(0, fresh) }, (_, i) => taken + 1 + i)];
}

export function firstFree(count: UseCount, numbers: readonly number[]): number | undefined {
  const returned = new Set(numbersIn(count.returned));
  return numbers.find((number) => number > count.taken || returned.has(number));
}

/**
 * Returns the count after reserving `numbers`, or undefined if one of them is not free. New numbers must be consecutive,
 * unless `canSkip` is set. Skipped numbers stay free.
 */
export function withReserved(
  count: UseCount,
  numbers: readonly number[],
  canSkip = false,
): UseCount | undefined {
  const free = new Set(numbersIn(count.returned));
  let { taken } = count;
  for (const number of numbers) {
    if (free.delete(number)) continue;
    while (canSkip && taken + 1 < number) free.add(++taken);
    if (number !== ++taken) return undefined;
  }
  return { used: count.used + numbers.length, taken, returned: JSON.stringify([...free]) };
}

/** Returns the count after releasing `numbers`. Numbers that are already free are ignored. */
export function withReleased({ used, taken, returned }: UseCount, numbers: readonly number[]): UseCount {
  const free = numbersIn(returned);
  const back = numbers.filter((number) => number <= taken && !free.includes(number));
  const all = [...free, ...back].sort((a, b) => a - b);
  return { used: Math.max(0, used - back.length), taken, returned: JSON.stringify(all) };
}

/** Returns true if this number was released, which means that no operation ran under it. */
export function isReturned({ returned }: UseCount, number: number): boolean {
  return numbersIn(returned).includes(number);
}

export function numbersIn(returned: string): number[] {
  return JSON.parse(returned) as number[];
}

/** These methods run in the caller's transaction. */
export class UseRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Returns undefined if the approval does not exist or is not open. */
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

  /** Records why an exhausted approval would have been closed, so that it cannot reopen. The first reason is kept. */
  seal(id: string, reason: string, by: string): void {
    this.#store
      .sql(
        `UPDATE approval SET reason = ?, closed_by = ?, change = ${NEXT_CHANGE}
         WHERE id = ? AND state = 'used' AND reason = ''`,
      )
      .run(reason, by, id);
  }

  /**
   * Releases uses by number. An exhausted approval becomes approved again, or takes the state in `ending`; if it was
   * sealed, it expires. An approval that was closed for another reason stays closed.
   */
  give(id: string, numbers: readonly number[], ending: ApprovalEnding = OPEN_AGAIN): void {
    const count = this.#store.sql('SELECT used, taken, returned FROM approval WHERE id = ?').get(id);
    if (count === undefined) return;
    this.put(id, withReleased(count as unknown as UseCount, numbers));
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
