/** How many credentials one SPIFFE ID gets. Each is an entry, and valid evidence must not be enough to fill the log. */

import { Failure } from '../../common/errors/failure.ts';

/** What is due in this time may be had at once: a whole fleet attests when the broker has been restarted. */
const BURST_MS = 600_000;
/** Between two credentials: 100 a second where an allow rule names the workload, otherwise 10 a minute. */
const INTERVAL_MS = { named: 10, unnamed: 6_000 };

export class Pace {
  /** Until when each has used up its share. */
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

  /** Apart from `check`: the refused attempts of a thief cost its victim nothing. */
  count(spiffeId: string, isNamed: boolean, now: number): void {
    const due = Math.max(this.#due.get(spiffeId) ?? now, now);
    this.#due.set(spiffeId, due + INTERVAL_MS[isNamed ? 'named' : 'unnamed']);
    if (this.#due.size < this.#sweepAt) return;
    for (const [id, until] of this.#due) if (until <= now) this.#due.delete(id);
    this.#sweepAt = 1024 + 2 * this.#due.size;
  }
}
