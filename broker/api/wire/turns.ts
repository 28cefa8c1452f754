/** The order in which requests are begun, workload by workload. */

import { FairQueue } from '../../common/fair-queue.ts';

/** Requests that are begun in one turn of the event loop: what comes meanwhile of others is next. */
const AT_ONCE = 32;
/** Of one workload. A key use is not among them: that has limits of its own, and a price. */
const REFUSALS_PER_SECOND = 500;
/** So many may come at once before that holds. */
const BURST = 2_000;
/** Workloads that are remembered before those with nothing to remember are looked for. */
const MANY = 1_024;

/**
 * Whose request is begun next, and how fast a workload is told no.
 *
 * Deciding takes the broker's one thread, whatever comes of it: thousands of requests of one workload must not stand before
 * one of another. And whoever is refused asks again at once, as fast as it is answered: so the answer takes its time.
 */
export class Turns {
  readonly #waiting = new FairQueue<() => unknown>(() => 1);
  /** When the next refusal of a workload is due, on the monotonic clock; what lies in the past is its burst. */
  readonly #due = new Map<string, number>();
  /** Begun in this turn of the event loop. */
  #begun = 0;
  #isScheduled = false;

  /** Begins it at once, or after what is due to others. It must not throw, and returns false when there was nothing to do. */
  add(workload: string, begin: () => unknown): void {
    if (this.#waiting.size > 0 || this.#begun === AT_ONCE) this.#waiting.push(workload, begin);
    else {
      this.#begun += 1;
      begin();
    }
    this.#schedule();
  }

  /** Workloads that it has to remember something of. */
  get remembered(): number {
    return this.#due.size;
  }

  /** @returns how many milliseconds this refusal has to wait */
  refusalWaits(workload: string, now: number): number {
    const earliest = now - (BURST * 1_000) / REFUSALS_PER_SECOND;
    if (this.#due.size > MANY) this.#forget(earliest);
    const due = Math.max(this.#due.get(workload) ?? earliest, earliest);
    this.#due.set(workload, due + 1_000 / REFUSALS_PER_SECOND);
    return Math.max(0, due - now);
  }

  /** Nobody waits for it any more. Otherwise who never waits would leave a debt of hours to the next refusal. */
  refusalForgone(workload: string): void {
    const due = this.#due.get(workload);
    if (due !== undefined) this.#due.set(workload, due - 1_000 / REFUSALS_PER_SECOND);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#begun = 0;
      while (this.#begun < AT_ONCE && this.#waiting.take(this.#run));
      if (this.#begun > 0) this.#schedule();
    });
  }

  readonly #run = (begin: () => unknown): boolean => {
    if (begin() !== false) this.#begun += 1;
    return true;
  };

  #forget(earliest: number): void {
    for (const [workload, due] of this.#due) if (due <= earliest) this.#due.delete(workload);
  }
}
