/**
 * Reduces the fsync cost of approval uses, without affecting authorisation. Concurrent reservations share one write,
 * and approvals with many uses reserve a block in advance. A `UseAllocation` owns the numbers that one write reserves
 * until the store responds. Unassigned numbers then return to `OpenApproval.drawn`.
 */

import {
  firstFree,
  freeNumbers,
  numbersIn,
  type UseCount,
  withReserved,
} from '../state/tables/approval-uses.ts';
import type { OpenApproval } from './open-approvals.ts';

/** Minimum interval between two store writes, so that each write serves many requests under load. */
const BATCH_INTERVAL_MS = 3;
/** One write reserves at most 256 uses and 1/200 of the total, which bounds what a crash can forfeit. */
const MAX_BLOCK_USES = 256;
const BLOCK_DIVISOR = 200;

export class GroupCommitQueue<T> {
  readonly #serve: (all: readonly T[]) => Promise<void>;
  #waiting: T[] = [];
  #isServing = false;
  /** `performance.now()` at the start of the last batch. */
  #servedAt = Number.NEGATIVE_INFINITY;

  /** Calls to `serve` never overlap. It must not reject, because nothing else would notify the waiting callers. */
  constructor(serve: (all: readonly T[]) => Promise<void>) {
    this.#serve = serve;
  }

  /** Queues an item. Items are served in order, in a later turn of the event loop. */
  add(one: T): void {
    if (this.#waiting.push(one) === 1 && !this.#isServing) this.#serveSoon();
  }

  /** An fsync blocks other work. Serve immediately after an idle period, and otherwise wait to collect a batch. */
  #serveSoon(): void {
    const waitMs = this.#servedAt + BATCH_INTERVAL_MS - performance.now();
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

export class UseAllocation {
  readonly #open: OpenApproval;
  readonly #before: readonly number[];
  /** Numbers that this write must reserve. */
  readonly #fresh: number[] = [];
  #numbers: number[];
  #count: UseCount;
  #isDrawnOut: boolean;
  #assigned = 0;

  constructor(open: OpenApproval) {
    this.#open = open;
    // Take the pre-reserved numbers, so that other requests cannot use them during the store write.
    this.#before = open.drawn.splice(0);
    this.#numbers = [...this.#before];
    this.#count = open.count;
    this.#isDrawnOut = open.isFullyReserved;
  }

  /** Returns undefined if no use appears to be left. Emergency uses are never reserved in advance. */
  next(): number | undefined {
    if (this.#numbers.length === 0) {
      const { act, quorum } = this.#open;
      const most = quorum.emergency
        ? 1
        : Math.max(1, Math.min(MAX_BLOCK_USES, Math.floor(act.uses / BLOCK_DIVISOR)));
      this.#numbers = freeNumbers(this.#count, act.uses, most);
      this.#count = withReserved(this.#count, this.#numbers)!;
      this.#isDrawnOut = this.#count.used >= act.uses;
      this.#fresh.push(...this.#numbers);
    }
    return this.#numbers[0];
  }

  /** Assigns the number from `next` to a request. */
  hand(): void {
    this.#numbers.shift();
    this.#assigned++;
  }

  /** Replaces `next` for a checksum list, where a request can have only the number of one of its own lines. */
  firstFree(lines: readonly number[]): number | undefined {
    return firstFree(this.#count, lines);
  }

  /** Assigns the number from `firstFree` to a request. */
  handLine(number: number): void {
    // From here on the row may list the skipped numbers as free.
    for (let skipped = this.#count.taken + 1; skipped < number; skipped++) this.#open.returned.add(skipped);
    this.#count = withReserved(this.#count, [number], true)!;
    this.#isDrawnOut = this.#count.used >= this.#open.act.uses;
    this.#fresh.push(number);
    this.#assigned++;
  }

  /** True if the last use is assigned, according to the last known counts. */
  get isLast(): boolean {
    return this.#assigned > 0 && this.#isDrawnOut && this.#numbers.length === 0;
  }

  /** If no number appears to be left, asks for one more, so that the store confirms it and closes the approval. */
  get numbers(): readonly number[] {
    return this.#assigned === 0 ? [this.#count.taken + 1] : this.#fresh;
  }

  /** Applies a successful reservation. `before` holds the store's counts before the write. */
  taken(before: UseCount): void {
    const open = this.#open;
    for (const number of this.#fresh) open.returned.delete(number);
    open.count = withReserved(before, this.#fresh, true) ?? before;
    open.drawn.unshift(...this.#numbers);
    // Uses may have been released since the numbers were chosen.
    this.#isDrawnOut = open.count.used >= open.act.uses;
    open.isFullyReserved = this.#isDrawnOut;
  }

  /** Rolls back after the store refused the reservation or was not called. */
  abandonReservation(): void {
    this.#open.drawn.unshift(...this.#before);
  }

  /** Handles an unknown outcome. Assigned numbers stay spent, because a stored record may tie them to a request. */
  lost(): void {
    this.#open.drawn.unshift(...this.#before.slice(this.#assigned));
  }
}

/**
 * True if the row contradicts this broker's own writes: it was changed externally and would grant a use twice. Valid
 * only for a standalone broker, which has exclusive access to its state. In a cluster, another broker's release would
 * look the same.
 */
export function isRowRolledBack({ count, returned }: OpenApproval, row: UseCount): boolean {
  return (
    row.taken < count.taken ||
    balance(row) !== balance(count) ||
    numbersIn(row.returned).some((number) => !returned.has(number))
  );
}

/** An invariant of an approval: every number up to `taken` is either spent or released. */
function balance({ used, taken, returned }: UseCount): number {
  return taken - used - numbersIn(returned).length;
}
