/** Estimates how long operations take now, from completed calls alone. Only these estimates may refuse a request. */

import type { KeyOperation } from '../key-self-test.ts';
import { kindOf } from './usual-times.ts';

const ANSWERS_TO_ESTIMATE = 4;
/** An estimate is stale after this long without a response, or after `STALE_FACTOR` times its value if that is longer. */
export const STALE_MS = 2000;
const STALE_FACTOR = 3;
/** Faster responses weigh more, so that the estimate errs towards serving a request. */
const WEIGHT_OF_FASTER = 0.3;
const WEIGHT_OF_SLOWER = 0.1;

/** Milliseconds for one operation on one session. Times are from `performance.now()`. */
class RecentTime {
  #ms = 0;
  #answers = 0;
  #answeredAt = 0;

  /** Undefined if there are too few responses, or none for a while. */
  ms(now: number): number | undefined {
    return this.#answers < ANSWERS_TO_ESTIMATE || this.isStale(now) ? undefined : this.#ms;
  }

  add(ms: number, now: number): void {
    if (this.isStale(now)) this.#answers = 0;
    if (this.#answers === 0) this.#ms = ms;
    this.#ms += (ms < this.#ms ? WEIGHT_OF_FASTER : WEIGHT_OF_SLOWER) * (ms - this.#ms);
    this.#answers++;
    this.#answeredAt = now;
  }

  isStale(now: number): boolean {
    return now - this.#answeredAt > Math.max(STALE_MS, STALE_FACTOR * this.#ms);
  }
}

/** An undefined operation stands for random bytes. */
export class RecentTimes {
  readonly #overall = new RecentTime();
  readonly #byKind = new Map<number, RecentTime>();
  /** By version id and kind. It has only the versions that have recently completed while work was waiting. */
  readonly #byVersion = new Map<string, Map<number, RecentTime>>();
  #sweptAt = 0;
  #trial: { readonly kind: number; readonly ms: number; readonly at: number } | undefined;

  /** Of the token's whole mix of work, which gives its throughput. */
  overallMs(now: number): number | undefined {
    return this.#overall.ms(now);
  }

  /** Of all operations of this kind, whose keys may differ widely in cost. */
  kindMs(operation: KeyOperation | undefined, now: number): number | undefined {
    return this.#byKind.get(kindOf(operation))?.ms(now);
  }

  /** Of this operation with this version. */
  ownMs(operation: KeyOperation | undefined, now: number): number | undefined {
    if (operation === undefined) return this.kindMs(operation, now);
    return this.#byVersion.get(operation.version.id)?.get(kindOf(operation))?.ms(now);
  }

  /**
   * For want of completed requests, from a trial that has just found the token well. Without this, a queue in which
   * every request starts too late would never get an estimate again. `usualMs` covers what the trial has not measured.
   */
  testedMs(
    operation: KeyOperation | undefined,
    usualMs: number | undefined,
    now: number,
  ): number | undefined {
    const trial = this.#trial;
    if (trial === undefined || now - trial.at > STALE_MS) return undefined;
    const isSameKind = trial.kind === kindOf(operation && { ...operation, bytes: undefined });
    return isSameKind ? Math.max(trial.ms, usualMs ?? 0) : usualMs;
  }

  addTrial(operation: KeyOperation | undefined, ms: number, now: number): void {
    this.#trial = { kind: kindOf(operation), ms, at: now };
  }

  addTypical(operation: KeyOperation | undefined, ms: number, now: number): void {
    this.#overall.add(ms, now);
    this.#byKind.getOrInsertComputed(kindOf(operation), newRecentTime).add(ms, now);
    if (this.#byVersion.size > 0 && now - this.#sweptAt > STALE_MS) this.#forgetStale(now);
  }

  addOwn(operation: KeyOperation, ms: number, now: number): void {
    const kinds = this.#byVersion.getOrInsertComputed(operation.version.id, () => new Map());
    kinds.getOrInsertComputed(kindOf(operation), newRecentTime).add(ms, now);
  }

  #forgetStale(now: number): void {
    this.#sweptAt = now;
    for (const [id, kinds] of this.#byVersion) {
      if ([...kinds.values()].every((time) => time.isStale(now))) this.#byVersion.delete(id);
    }
  }
}

function newRecentTime(): RecentTime {
  return new RecentTime();
}
