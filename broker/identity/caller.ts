/** Who asks, over which connection: verified by the broker itself, when the connection opened or the request came. */

import type { WorkloadIdentity } from './identity.ts';

interface Connection {
  /** `address:port`. */
  readonly peer: string;
  /** DER of the client certificate. Absent where a caller is only imagined, as by `policy explain`. */
  readonly certificate?: Uint8Array | undefined;
  /** Its own claim, such as `lastmile-client/0.1.0`: shown to operators, and decides nothing. */
  client?: string;
  /** Set once, when the trust bundle that comes into force vouches for it no more. */
  isDistrusted?: true;
}

/** A connection with an X.509-SVID, or one request that has shown a credential or a proof. */
export interface Caller extends Connection {
  readonly identity: WorkloadIdentity;
  /** Of a caller that was made for one request: its connection, which may be distrusted while the request waits. */
  readonly over?: Connection;
  /** This very request was signed with the workload's own key, and the broker has verified that. */
  readonly isProven?: true;
  /** Its proof asks that the plaintext leave the broker encrypted, and this makes the JWE. */
  readonly seal?: (plaintext: Uint8Array) => Promise<string>;
}

/** A connection with a self-signed certificate. It has no identity, so that no handler of a `Caller` can be given it. */
interface Stranger extends Connection {
  readonly identity?: undefined;
}

export type Connected = Caller | Stranger;

/** The subject of entries about strangers. All share it, and so one quota of log bytes and one place in every queue. */
export const UNAUTHENTICATED = 'unauthenticated';

/** Under which name it is queued, counted and recorded. */
export function nameOf({ identity }: Connected): string {
  return identity?.spiffeId.id ?? UNAUTHENTICATED;
}
