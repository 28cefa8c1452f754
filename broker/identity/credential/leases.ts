/**
 * How long a self-signed connection may count under a SPIFFE ID. A job that has ended must not keep its workload's places in the
 * gateway, and no quota of log bytes closes its connection: its refusals are those of a stranger.
 */

import type { Connected } from '../caller.ts';

/** To attest again. From the first request after the end, because an idle client renews nothing. */
const GRACE_MS = 60_000;

/** Times are milliseconds since the epoch. */
export class Leases {
  readonly #leases = new WeakMap<Connected, { readonly until: number; closeAt?: number }>();

  /** It has got or shown a credential. Returns whether that was its first. */
  extend(connected: Connected, until: number): boolean {
    const before = this.#leases.get(connected);
    if (until > (before?.until ?? 0)) this.#leases.set(connected, { until });
    return before === undefined;
  }

  /** Asked after each request that had no credential which counts. */
  isOverdue(connected: Connected, now: number): boolean {
    const lease = this.#leases.get(connected);
    if (lease === undefined || now < lease.until) return false;
    lease.closeAt ??= now + GRACE_MS;
    return now >= lease.closeAt;
  }
}
