/**
 * Limits how long a self-signed connection is attributed to a SPIFFE ID. Otherwise a finished job would keep its
 * workload's slots in the gateway. The audit log quota cannot close such a connection, because its denials count as
 * unauthenticated.
 */

import type { ConnectedPeer } from '../caller.ts';

/** Time allowed to attest again. It starts at the first request after expiry, because idle clients do not renew. */
const GRACE_MS = 60_000;

/** Times are milliseconds since the epoch. */
export class ConnectionLeases {
  readonly #leases = new WeakMap<ConnectedPeer, { readonly until: number; closeAt?: number }>();

  /** Extends the lease when the connection obtains or presents a credential. Returns true for its first credential. */
  extend(connected: ConnectedPeer, until: number): boolean {
    const before = this.#leases.get(connected);
    if (until > (before?.until ?? 0)) this.#leases.set(connected, { until });
    return before === undefined;
  }

  /** True once the lease and its grace period have expired. Called after each request without a valid credential. */
  isOverdue(connected: ConnectedPeer, now: number): boolean {
    const lease = this.#leases.get(connected);
    if (lease === undefined || now < lease.until) return false;
    lease.closeAt ??= now + GRACE_MS;
    return now >= lease.closeAt;
  }
}
