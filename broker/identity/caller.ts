/** Describes a caller and its connection. The broker verifies the identity on connection or per request. */

import type { WorkloadIdentity } from './identity.ts';

interface Connection {
  /** `address:port`. */
  readonly peer: string;
  /** DER of the client certificate. Absent for simulated callers, as in `policy explain`. */
  readonly certificate?: Uint8Array | undefined;
  /** Self-reported, such as `lastmile-client/1.2.3`. Shown to operators and never used in decisions. */
  client?: string;
  /** Set permanently when a reloaded trust bundle no longer validates the client certificate. */
  isDistrusted?: true;
}

/** A connection authenticated by an X.509-SVID, or a single request that carried a credential or a proof. */
export interface Caller extends Connection {
  readonly identity: WorkloadIdentity;
  /** The connection of a per-request caller. It may become distrusted while the request waits. */
  readonly over?: Connection;
  /** Set if the broker verified the workload's signature over this request. */
  readonly isProven?: true;
  /** Set for a renewal, which may be retried with a superseded certificate. */
  readonly isRenewing?: true;
  /** Encrypts a plaintext result as a JWE. Set if the request's proof asks for an encrypted response. */
  readonly seal?: (plaintext: Uint8Array) => Promise<string>;
}

/** A connection with a self-signed certificate. It has no identity, so it is not a `Caller`. */
interface UnauthenticatedPeer extends Connection {
  readonly identity?: undefined;
}

export type ConnectedPeer = Caller | UnauthenticatedPeer;

/** All unauthenticated peers share this audit subject, its quota and one slot in each queue. */
export const UNAUTHENTICATED = 'unauthenticated';

/** Returns the name under which the caller is queued, counted and audited. */
export function callerName({ identity }: ConnectedPeer): string {
  return identity?.spiffeId.id ?? UNAUTHENTICATED;
}
