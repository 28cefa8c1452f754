/** Limits how many rate limit refusals a workload may cause, so that probing a limit has a cost. */

import { SmoothWindow } from '../../../../policy/counting/smooth-window.ts';
import { BoundedMap } from '../../../../policy/names/bounded-map.ts';

interface RefusalLimiterOptions {
  /** The refusals allowed per workload in `perMs`. Defaults to 1,000. */
  readonly max?: number | undefined;
  /** Defaults to 10,000. */
  readonly perMs?: number | undefined;
  /** The maximum number of workloads tracked. Defaults to 65,536. */
  readonly maxWorkloads?: number | undefined;
}

/**
 * Blocks a workload that probes a shared limit's capacity or ignores `retry_after`. It is refused before any limit is
 * checked, until its earlier refusals age out.
 *
 * Refusals during the block are not counted. They cost and reveal nothing, and a workload that never stops retrying
 * still gets its turn. A workload that exceeds a limit of 500 a second by 10% is never blocked.
 *
 * If the table is full, the oldest workload is evicted. Its requests are still subject to the limits themselves.
 */
export class RefusalLimiter {
  readonly #max: number;
  readonly #perMs: number;
  readonly #maxWorkloads: number;
  readonly #workloads: BoundedMap<string, SmoothWindow>;
  #latestMs = Number.NEGATIVE_INFINITY;

  constructor(options: RefusalLimiterOptions = {}) {
    this.#max = options.max ?? 1000;
    this.#perMs = options.perMs ?? 10_000;
    this.#maxWorkloads = options.maxWorkloads ?? 65_536;
    this.#workloads = new BoundedMap(this.#maxWorkloads);
  }

  get size(): number {
    return this.#workloads.size;
  }

  /** Counts one refusal. Returns the milliseconds to wait if the workload is now blocked, or else undefined. */
  refused(spiffeId: string, nowMs: number): number | undefined {
    const now = this.#advance(nowMs);
    let refusals = this.#workloads.get(spiffeId);
    if (refusals === undefined) {
      this.#evictCounters(now);
      refusals = new SmoothWindow(this.#perMs);
      this.#workloads.set(spiffeId, refusals);
    }
    if (refusals.waitFor(1, this.#max, undefined, now) === undefined)
      refusals.consume(1, this.#max, undefined, now);
    return refusals.waitFor(1, this.#max, undefined, now);
  }

  /** Returns the milliseconds until the workload's block ends, or undefined if it is not blocked. */
  penalty(spiffeId: string, nowMs: number): number | undefined {
    return this.#workloads.get(spiffeId)?.waitFor(1, this.#max, undefined, this.#advance(nowMs));
  }

  #advance(nowMs: number): number {
    this.#latestMs = Math.max(this.#latestMs, nowMs);
    return this.#latestMs;
  }

  /** Evicts the two oldest workloads if they are idle. */
  #evictCounters(nowMs: number): void {
    for (let looked = 0; looked < 2; looked++) {
      const oldest = this.#workloads.oldest();
      if (oldest === undefined) return;
      const [spiffeId, refusals] = oldest;
      if (refusals.isIdle(nowMs)) this.#workloads.delete(spiffeId);
      // Still active: move it to the end, so that the next call checks the next two.
      else if (this.#workloads.size < this.#maxWorkloads) {
        this.#workloads.delete(spiffeId);
        this.#workloads.set(spiffeId, refusals);
      }
    }
  }
}
