/**
 * Tells a copy of a superseded certificate from a host that has not received its successor yet.
 *
 * A crash or a lost response leaves the host with the superseded certificate, and an outage can delay its retry beyond
 * the grace period. Only the holder of the successor's key can retry, so a retry restarts the grace period. This state
 * is in memory: after a restart, the next use is judged again.
 */

import { BoundedMap } from '../../../policy/names/bounded-map.ts';

/** The packaged timer retries every 15 minutes, and within about an hour of a boot. */
const RETRY_WAIT_MS = 75 * 60_000;
const MAX_KEYS = 10_000;

interface SupersededUse {
  /** Identifies the line and the superseded key. */
  readonly name: string;
  readonly supersededAt: number;
  readonly graceMs: number;
  /** True if someone has received the successor, so that no retry is needed. */
  readonly isSuccessorUsed: boolean;
}

export class SupersededUses implements Disposable {
  readonly #clock: { now(): number };
  readonly #retriedAt = new BoundedMap<string, number>(MAX_KEYS);
  readonly #awaitingRetry = new Map<string, NodeJS.Timeout>();

  constructor(clock: { now(): number }) {
    this.#clock = clock;
  }

  /** Call this only after verifying the signatures of both keys. */
  recordRetry(name: string): void {
    this.#retriedAt.set(name, this.#clock.now());
    clearTimeout(this.#awaitingRetry.get(name));
    this.#awaitingRetry.delete(name);
  }

  /** Calls `report` for a use after the grace period: at once, or later if the host may still retry and does not. */
  judge({ name, supersededAt, graceMs, isSuccessorUsed }: SupersededUse, report: () => void): void {
    const graceStart = Math.max(supersededAt, this.#retriedAt.get(name) ?? 0);
    if (this.#clock.now() - graceStart <= graceMs) return;
    if (isSuccessorUsed) {
      report();
      return;
    }
    if (this.#awaitingRetry.has(name)) return;
    const endWait = (): void => {
      this.#awaitingRetry.delete(name);
      report();
    };
    this.#awaitingRetry.set(name, setTimeout(endWait, Math.min(RETRY_WAIT_MS, graceMs)).unref());
  }

  [Symbol.dispose](): void {
    for (const timer of this.#awaitingRetry.values()) clearTimeout(timer);
    this.#awaitingRetry.clear();
  }
}
