/** Tells the workloads that overload the tokens from those that only wait beside them. */

import { BoundedMap } from '../../../../policy/names/bounded-map.ts';

const MAX_WORKLOADS = 4096;
/** A workload floods once this many of its requests were refused, each within the time of the one before. */
const MIN_REFUSALS = 3;
/** Bounds how long one refusal is remembered, in case its caller allowed far more time than it needs. */
const MAX_MEMORY_MS = 30_000;

export class Floods {
  readonly #refusals = new BoundedMap<string, { count: number; until: number }>(MAX_WORKLOADS);
  #floodedUntil = Number.NEGATIVE_INFINITY;

  /** `timeMs` is the time that the request had when it was queued. */
  noteRefusal(subject: string, timeMs: number, now: number): void {
    const count = this.#countOf(subject, now) + 1;
    const until = now + Math.min(MAX_MEMORY_MS, 2 * timeMs);
    this.#refusals.set(subject, { count, until });
    if (count >= MIN_REFUSALS) this.#floodedUntil = Math.max(this.#floodedUntil, until);
  }

  isActive(now: number): boolean {
    return now < this.#floodedUntil;
  }

  isFlooding(subject: string, now: number): boolean {
    return this.isActive(now) && this.#countOf(subject, now) >= MIN_REFUSALS;
  }

  #countOf(subject: string, now: number): number {
    const known = this.#refusals.get(subject);
    return known === undefined || now >= known.until ? 0 : known.count;
  }
}
