/** Who asks, over which connection: verified once, by the broker itself, when the connection opened. */

import type { WorkloadIdentity } from './identity.ts';

export interface Caller {
  readonly identity: WorkloadIdentity;
  /** `address:port`. */
  readonly peer: string;
  /** Its own claim, such as `lastmile-client/0.1.0`: shown to operators, and decides nothing. */
  client?: string;
  /** Set once, when the trust bundle that comes into force vouches for it no more. */
  isDistrusted?: true;
  /** This very request was signed with the workload's own key, and the broker has verified that. */
  readonly isProven?: true;
}
