/**
 * Uses of approvals cost a sync each: under load those that come together share one, and of a large budget some are
 * taken in advance. Neither decides who may use what.
 *
 * `Gathering` owns what waits for the next step of the store. A `Draw` owns what one step takes of an approval, until the
 * store has answered; what was taken before and that nobody has is the approval's own.
 */

import { freeNumbers, numbersIn, type UseCount, withTaken } from '../state/tables/approval-uses.ts';
import type { OpenApproval } from './open-approvals.ts';

/** Between two steps, milliseconds: under load one of them serves many. */
const GATHER_MS = 3;
/** Of a large budget, so much at most is taken at once, and at most one in so many: what a crash can lose. */
const MAX_DRAW = 256;
const DRAW_SHARE = 200;

export class Gathering<T> {
  readonly #serve: (all: readonly T[]) => Promise<void>;
  #waiting: T[] = [];
  #isServing = false;
  /** `performance.now()` when the last ones were served. */
  #servedAt = Number.NEGATIVE_INFINITY;

  /** @param serve must not reject: nobody else tells those who wait. One call of it ends before the next. */
  constructor(serve: (all: readonly T[]) => Promise<void>) {
    this.#serve = serve;
  }

  /** Served in a later turn of the event loop, in the order in which they came. */
  add(one: T): void {
    if (this.#waiting.push(one) === 1 && !this.#isServing) this.#serveSoon();
  }

  /** A sync stops everything for as long as it takes: at once when there was none just now, else with what comes. */
  #serveSoon(): void {
    const waitMs = this.#servedAt + GATHER_MS - performance.now();
    if (waitMs <= 0) setImmediate(() => void this.#serveAll());
    else setTimeout(() => void this.#serveAll(), waitMs);
  }

  async #serveAll(): Promise<void> {
    const all = this.#waiting;
    this.#waiting = [];
    this.#servedAt = performance.now();
    this.#isServing = true;
    await this.#serve(all);
    this.#isServing = false;
    if (this.#waiting.length > 0) this.#serveSoon();
  }
}

/** The numbers that one step takes of one approval, and how many of them are handed out. */
export class Draw {
  readonly #open: OpenApproval;
  readonly #before: readonly number[];
  /** To be taken in this step. */
  readonly #fresh: number[] = [];
  #numbers: number[];
  #count: UseCount;
  #isDrawnOut: boolean;
  #handed = 0;

  constructor(open: OpenApproval) {
    this.#open = open;
    // Out of the reach of who comes while the store is asked.
    this.#before = open.drawn.splice(0);
    this.#numbers = [...this.#before];
    this.#count = open.count;
    this.#isDrawnOut = open.isDrawnOut;
  }

  /** The number of the next use; undefined: there seems to be none. Each use of emergency access is taken by itself. */
  next(): number | undefined {
    if (this.#numbers.length === 0) {
      const { act, quorum } = this.#open;
      const most = quorum.emergency ? 1 : Math.max(1, Math.min(MAX_DRAW, Math.floor(act.uses / DRAW_SHARE)));
      this.#numbers = freeNumbers(this.#count, act.uses, most);
      this.#count = withTaken(this.#count, this.#numbers)!;
      this.#isDrawnOut = this.#count.used >= act.uses;
      this.#fresh.push(...this.#numbers);
    }
    return this.#numbers[0];
  }

  /** Somebody gets that number. */
  hand(): void {
    this.#numbers.shift();
    this.#handed++;
  }

  /** The last use is handed out, by what was heard of them last. */
  get isLast(): boolean {
    return this.#handed > 0 && this.#isDrawnOut && this.#numbers.length === 0;
  }

  /** What the store is asked to take. Where nothing seems left, one more: it knows whether that is so, and closes it. */
  get numbers(): readonly number[] {
    return this.#handed === 0 ? [this.#count.taken + 1] : this.#fresh;
  }

  /** The store has taken them; `before` is what it said of them then. */
  taken(before: UseCount): void {
    const open = this.#open;
    for (const number of this.#fresh) open.returned.delete(number);
    open.count = withTaken(before, this.#fresh) ?? before;
    open.drawn.unshift(...this.#numbers);
    // Some may have come back since this was drawn.
    this.#isDrawnOut = open.count.used >= open.act.uses;
    open.isDrawnOut = this.#isDrawnOut;
  }

  /** It has not, or was not asked: nobody has any of them. */
  notTaken(): void {
    this.#open.drawn.unshift(...this.#before);
  }

  /** Nobody knows. What was handed out stays used: something may be written that says who has it. */
  lost(): void {
    this.#open.drawn.unshift(...this.#before.slice(this.#handed));
  }
}

/**
 * The row does not say what it must after all that this broker wrote there while it ran: somebody else has changed it, and it
 * would give a use twice. For one broker on a state, which opens for no second one: what another gives back would look the same.
 */
export function isSetBack({ count, returned }: OpenApproval, row: UseCount): boolean {
  return (
    row.taken < count.taken ||
    balance(row) !== balance(count) ||
    numbersIn(row.returned).some((number) => !returned.has(number))
  );
}

/** Always the same for one approval: a number is used, or it was given back. */
function balance({ used, taken, returned }: UseCount): number {
  return taken - used - numbersIn(returned).length;
}
