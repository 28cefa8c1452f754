/** Provides a bounded replay cache. Entries are never evicted before they expire; a full cache rejects new ones. */

import { Failure } from '../../common/errors/failure.ts';

/** Values that expire within the same period are dropped together. */
const PERIOD_MS = 10_000;

interface Period<V> {
  readonly values: Map<string, V>;
  readonly perWorkload: Map<string, number>;
}

/** A workload may use a quarter of the capacity. The last tenth is reserved for those using under a thousandth. */
export class ReplayCache<V> {
  readonly #capacity: number;
  /** Keyed by the period's end, in milliseconds since the epoch. */
  readonly #periods = new Map<number, Period<V>>();
  /** The end of the latest period that has been dropped. */
  droppedUntil = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get(key: string): V | undefined {
    for (const { values } of this.#periods.values()) {
      const value = values.get(key);
      if (value !== undefined) return value;
    }
    return undefined;
  }

  /** Keeps the value at least through `until`, inclusive. @throws Failure BUSY */
  add(workload: string, key: string, value: V, until: number): void {
    let own = 0;
    let all = 0;
    for (const { values, perWorkload } of this.#periods.values()) {
      own += perWorkload.get(workload) ?? 0;
      all += values.size;
    }
    if (own >= this.#capacity / 4 || all >= this.#capacity * (own < this.#capacity / 1000 ? 1 : 0.9))
      throw new Failure(
        'BUSY',
        'the replay cache is full for proofs of this workload: slow down, or sign many over one stream',
      );
    const end = (Math.floor(until / PERIOD_MS) + 1) * PERIOD_MS;
    const period: Period<V> = this.#periods.get(end) ?? { values: new Map(), perWorkload: new Map() };
    this.#periods.set(end, period);
    period.values.set(key, value);
    period.perWorkload.set(workload, (period.perWorkload.get(workload) ?? 0) + 1);
  }

  forgetExpired(now: number): void {
    for (const end of this.#periods.keys()) {
      if (end > now) continue;
      this.#periods.delete(end);
      this.droppedUntil = Math.max(this.droppedUntil, end);
    }
  }
}
