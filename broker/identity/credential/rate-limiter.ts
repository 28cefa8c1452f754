/** Rate-limits credentials per SPIFFE ID, so that valid evidence is not enough to fill the audit log. */

import { Failure } from '../../common/errors/failure.ts';

/** This much of the allowance can be used in one burst, because a whole fleet attests after a broker restart. */
const BURST_MS = 600_000;
/** Interval between credentials: 100 per second if an allow rule names the workload, otherwise 10 per minute. */
const INTERVAL_MS = { named: 10, unnamed: 6_000 };

export class IssuanceRateLimiter {
  /** For each SPIFFE ID, the time at which its allowance is full again. */
  readonly #due = new Map<string, number>();
  #sweepAt = 1024;

  /** @param now monotonic, milliseconds @throws Failure RATE_LIMITED */
  check(spiffeId: string, now: number): void {
    const waitMs = (this.#due.get(spiffeId) ?? now) - now - BURST_MS;
    if (waitMs > 0)
      throw new Failure(
        'RATE_LIMITED',
        `${spiffeId} attests too often: keep a credential for half of its lifetime`,
        {
          metadata: { retry_after: `${Math.ceil(waitMs / 1000)}s` },
        },
      );
  }

  /** Separate from `check`, so that an attacker's rejected attempts do not use the victim's allowance. */
  count(spiffeId: string, isNamed: boolean, now: number): void {
    const due = Math.max(this.#due.get(spiffeId) ?? now, now);
    this.#due.set(spiffeId, due + INTERVAL_MS[isNamed ? 'named' : 'unnamed']);
    if (this.#due.size < this.#sweepAt) return;
    for (const [id, until] of this.#due) if (until <= now) this.#due.delete(id);
    this.#sweepAt = 1024 + 2 * this.#due.size;
  }
}
