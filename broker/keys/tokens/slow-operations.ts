/** Remembers the operations of single key versions that are slow on a token whose other work is not. */

import type { KeyOperation } from '../key-self-test.ts';
import { operationName } from './token-marks.ts';

/** A trial's verdict that something is slow. */
export interface Slowness {
  /** The duration of the latest trial. */
  ms: number;
  /** True once a request has been answered in the usual time since that trial. */
  isOutdated: boolean;
  /** When the verdict was proven, as a `performance.now()` time. */
  readonly at: number;
}

interface SlowOperation extends Slowness {
  readonly operation: KeyOperation;
}

/** Holds nothing for a healthy key. `TokenTrials` bounds its size, because it retests each entry. */
export class SlowOperations {
  readonly #byName = new Map<string, SlowOperation>();

  all(): readonly SlowOperation[] {
    return [...this.#byName.values()];
  }

  get versions(): number {
    return new Set(this.all().map(({ operation }) => operation.version.id)).size;
  }

  of(operation: KeyOperation | undefined): SlowOperation | undefined {
    if (this.#byName.size === 0 || operation === undefined) return undefined;
    return this.#byName.get(operationName(operation));
  }

  set(operation: KeyOperation, ms: number): void {
    this.#byName.set(operationName(operation), { operation, ms, at: performance.now(), isOutdated: false });
  }

  delete(operation: KeyOperation | undefined): void {
    if (operation !== undefined) this.#byName.delete(operationName(operation));
  }

  clear(): void {
    this.#byName.clear();
  }
}
