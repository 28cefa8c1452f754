/** Notices attempts that take far longer than usual, and budgets each workload's second attempts. */

import type { TokenAdapter } from '../../hsm-adapters/adapter.ts';
import type { KeyOperation } from '../keys/key-self-test.ts';
import type { TokenPool } from '../keys/tokens/token-pool.ts';
import type { Call } from './idempotency/call.ts';

/** Covers the requests that are in flight when a token stalls. */
export const SECOND_ATTEMPT_BURST = 128;
const SECOND_ATTEMPTS_PER_MS = 10 / 1000;
const SWEEP_MS = 25;
/** The most that one sweep adds to a wait, so that a pause of the broker itself is no stall. */
const MAX_STEP_MS = 2 * SWEEP_MS;
/** An attempt has stalled after this many times its usual duration, or the smaller factor of the fastest token's if its deadline is near. */
const STALL_FACTOR = 8;
const URGENT_STALL_FACTOR = 3;
/** However fast the token is, an attempt first gets this share of the request's time, within these bounds. */
const PATIENCE_SHARE = 1 / 8;
const MIN_PATIENCE_MS = MAX_STEP_MS;
const MAX_PATIENCE_MS = 1000;

interface Attempt {
  readonly call: Pick<Call, 'deadline' | 'started'>;
  readonly operation: KeyOperation | undefined;
  readonly awaitedToken: TokenAdapter | undefined;
}

interface Watch {
  readonly attempt: Attempt;
  /** Returns false to be called again at the next sweep. */
  readonly onStall: (token: TokenAdapter) => boolean;
  waitedMs: number;
  isReported: boolean;
  /** Its place in the list of watches, until it ends. */
  index: number | undefined;
}

/** All attempts share one timer, so that a timely request costs none. */
export class Stalls {
  readonly #pool: TokenPool;
  /** Unordered. A long-lived Set would keep finished requests alive in its discarded tables, until a full collection. */
  readonly #watches: Watch[] = [];
  /** The time at which each workload's budget is full again. */
  readonly #fullAt = new Map<string, number>();
  #timer: NodeJS.Timeout | undefined;
  #sweptAt = 0;

  constructor(pool: TokenPool) {
    this.#pool = pool;
  }

  /** Returns a function that ends the watch. A stall also requests a trial of the token. */
  watch(attempt: Attempt, onStall: Watch['onStall']): () => void {
    const watch = { attempt, onStall, waitedMs: 0, isReported: false, index: this.#watches.length };
    this.#watches.push(watch);
    this.#timer ??= setInterval(() => this.#sweep(), SWEEP_MS).unref();
    return () => this.#end(watch);
  }

  #end(watch: Watch): void {
    const { index } = watch;
    if (index === undefined) return;
    watch.index = undefined;
    const last = this.#watches.pop();
    if (last === undefined || last === watch) return;
    last.index = index;
    this.#watches[index] = last;
  }

  hasBudget(subject: string): boolean {
    const refillMs = (this.#fullAt.get(subject) ?? 0) - performance.now();
    return refillMs * SECOND_ATTEMPTS_PER_MS <= SECOND_ATTEMPT_BURST - 1;
  }

  charge(subject: string): void {
    const now = performance.now();
    for (const [other, fullAt] of this.#fullAt) if (fullAt <= now) this.#fullAt.delete(other);
    this.#fullAt.set(subject, (this.#fullAt.get(subject) ?? now) + 1 / SECOND_ATTEMPTS_PER_MS);
  }

  #sweep(): void {
    if (this.#watches.length === 0) {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
    const now = performance.now();
    const stepMs = Math.min(MAX_STEP_MS, now - this.#sweptAt);
    this.#sweptAt = now;
    // An attempt that starts during this sweep has not waited yet.
    for (const watch of [...this.#watches]) this.#examine(watch, stepMs);
  }

  #examine(watch: Watch, stepMs: number): void {
    const { attempt } = watch;
    const token = attempt.awaitedToken;
    if (token === undefined) return;
    watch.waitedMs += stepMs;
    if (watch.waitedMs <= MIN_PATIENCE_MS || watch.waitedMs <= this.#stallMs(attempt, token)) return;
    if (!watch.isReported) this.#pool.health(token).doubt(attempt.operation);
    watch.isReported = true;
    // If every token is this slow, another call would only add to their work.
    if (watch.waitedMs <= URGENT_STALL_FACTOR * this.#pool.presentMs(attempt.operation)) return;
    if (watch.onStall(token)) this.#end(watch);
  }

  #stallMs({ call, operation }: Attempt, token: TokenAdapter): number {
    const timeMs = call.deadline - call.started;
    const fastestMs = this.#pool.fastestMs(operation);
    if (fastestMs === undefined) return timeMs / 2;
    const usualMs = this.#pool.expectedMs(token, operation) ?? fastestMs;
    const patienceMs = Math.min(MAX_PATIENCE_MS, timeMs * PATIENCE_SHARE);
    // The token's own usual time may come from its first response, which may have stalled too.
    const inTimeMs = Math.max(timeMs / 2, URGENT_STALL_FACTOR * fastestMs);
    return Math.max(patienceMs, Math.min(STALL_FACTOR * usualMs, inTimeMs));
  }
}
