/** Remembers how long each kind of operation takes on a token while that token is well. */

import { ALGORITHMS } from '../../../hsm-adapters/algorithms.ts';
import type { KeyOperation } from '../key-self-test.ts';

/** A token is never too slow below this, so that a busy host does not make it look sick. */
const MIN_SLOW_MS = 500;
const SLOW_FACTOR = 10;
/** Faster responses weigh more, so that the usual time stays near that of an idle token. */
const WEIGHT_OF_FASTER = 0.3;
const WEIGHT_OF_SLOWER = 0.02;
const LARGE_INPUT_BYTES = 4096;
const CALLS = ['sign', 'mac', 'encrypt', 'decrypt'];
const RANDOM = -1;

/** Returns the time above which an operation with this usual time is too slow. */
export function slowAboveMs(usualMs: number): number {
  return Math.max(MIN_SLOW_MS, SLOW_FACTOR * usualMs);
}

/** An undefined operation stands for random bytes. The times outlast a login, which does not change the device. */
export class UsualTimes {
  readonly #byKind = new Map<number, number>();

  of(operation: KeyOperation | undefined): number | undefined {
    return this.#byKind.get(kindOf(operation));
  }

  /** The usual time of the slowest kind. Undefined before the first response. */
  get longestMs(): number | undefined {
    return this.#byKind.size === 0 ? undefined : Math.max(...this.#byKind.values());
  }

  isUsual(operation: KeyOperation | undefined, ms: number): boolean {
    return ms <= slowAboveMs(this.of(operation) ?? ms);
  }

  /** Ignores a response that is too slow, or a lasting fault would become usual. Returns false for such a one. */
  add(operation: KeyOperation | undefined, ms: number): boolean {
    const kind = kindOf(operation);
    const usual = this.#byKind.get(kind) ?? ms;
    if (ms > slowAboveMs(usual)) return false;
    const weight = ms < usual ? WEIGHT_OF_FASTER : WEIGHT_OF_SLOWER;
    this.#byKind.set(kind, usual + weight * (ms - usual));
    return true;
  }
}

/** Combines all that decides an operation's cost into a number, which is cheaper than a string on every request. */
export function kindOf(operation: KeyOperation | undefined): number {
  if (operation === undefined) return RANDOM;
  const { version, algorithm, call, bytes = 0 } = operation;
  const keyBits = version.spec.type === 'rsa' ? version.spec.modulusBits : 0;
  const mechanism = ALGORITHMS.indexOf(algorithm) * CALLS.length + CALLS.indexOf(call);
  return (keyBits * ALGORITHMS.length * CALLS.length + mechanism) * 2 + Number(bytes > LARGE_INPUT_BYTES);
}
