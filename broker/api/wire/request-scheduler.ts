/** Schedules requests fairly between workloads and throttles denials. */

import { FairQueue } from '../../common/fair-queue.ts';

/** Requests started per event loop turn. Yielding after that lets other workloads' new requests join the queue. */
const REQUESTS_PER_TICK = 32;
/** Per workload. Successful key uses are not counted, because they have their own limits and cost. */
const REFUSALS_PER_SECOND = 500;
const BURST = 2_000;
const PRUNE_THRESHOLD = 1_024;

/**
 * Every decision uses the broker's single thread, so thousands of requests from one workload must not delay one from
 * another. A denied client retries as fast as it gets responses, so delaying denials slows it down.
 */
export class RequestScheduler {
  readonly #waiting = new FairQueue<() => unknown>(() => 1);
  /** The monotonic time at which each workload's next denial is due. Time in the past is unused burst allowance. */
  readonly #due = new Map<string, number>();
  /** Requests started in this event loop turn. */
  #begun = 0;
  #isScheduled = false;

  /** Runs `begin` now or queues it fairly. It must not throw, and returns false if it had nothing to do. */
  add(workload: string, begin: () => unknown): void {
    if (this.#waiting.size > 0 || this.#begun === REQUESTS_PER_TICK) this.#waiting.push(workload, begin);
    else {
      this.#begun += 1;
      begin();
    }
    this.#schedule();
  }

  get remembered(): number {
    return this.#due.size;
  }

  /** @returns the delay for this denial, in milliseconds */
  refusalDelay(workload: string, now: number): number {
    const earliest = now - (BURST * 1_000) / REFUSALS_PER_SECOND;
    if (this.#due.size > PRUNE_THRESHOLD) this.#prune(earliest);
    const due = Math.max(this.#due.get(workload) ?? earliest, earliest);
    this.#due.set(workload, due + 1_000 / REFUSALS_PER_SECOND);
    return Math.max(0, due - now);
  }

  /** Refunds a cancelled denial, or a client that never waits could build up hours of delay for the next one. */
  refundRefusal(workload: string): void {
    const due = this.#due.get(workload);
    if (due !== undefined) this.#due.set(workload, due - 1_000 / REFUSALS_PER_SECOND);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#begun = 0;
      while (this.#begun < REQUESTS_PER_TICK && this.#waiting.take(this.#run));
      if (this.#begun > 0) this.#schedule();
    });
  }

  readonly #run = (begin: () => unknown): boolean => {
    if (begin() !== false) this.#begun += 1;
    return true;
  };

  #prune(earliest: number): void {
    for (const [workload, due] of this.#due) if (due <= earliest) this.#due.delete(workload);
  }
}
