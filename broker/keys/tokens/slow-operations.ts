/** Remembers the operations of single key versions that are slow on a token whose other work is not. */

import type { KeyOperation } from '../key-self-test.ts';
import { RecentTime } from './recent-times.ts';
import { operationName } from './token-marks.ts';

/** A trial's verdict that something is slow. */
export interface Slowness {
  /** The trial's duration. */
  readonly ms: number;
  /** A `performance.now()` time. */
  readonly at: number;
}

interface SlowOperation extends Slowness {
  readonly operation: KeyOperation;
  /** From its own requests, which would distort the time of other keys of its kind. */
  readonly recent: RecentTime;
}

/** Holds nothing for a healthy key. `TokenTrials` bounds its size, because it retests each entry. */
export class SlowOperations {
  readonly #byName = new Map<string, SlowOperation>();

  all(): readonly SlowOperation[] {
    return [...this.#byName.values()];
  }

  of(operation: KeyOperation | undefined): SlowOperation | undefined {
    if (this.#byName.size === 0 || operation === undefined) return undefined;
    return this.#byName.get(operationName(operation));
  }

  set(operation: KeyOperation, ms: number): void {
    const recent = this.of(operation)?.recent ?? new RecentTime();
    this.#byName.set(operationName(operation), { operation, ms, at: performance.now(), recent });
  }

  delete(operation: KeyOperation | undefined): void {
    if (operation !== undefined) this.#byName.delete(operationName(operation));
  }

  clear(): void {
    this.#byName.clear();
  }
}
