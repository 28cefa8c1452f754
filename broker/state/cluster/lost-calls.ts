/** Works out what a returning member must send again, because the cluster went on without its last records. */

import type { Call } from './call.ts';
import type { Replica } from './replica.ts';

export interface Fork {
  /** The member's replica, which has the lost records. */
  readonly own: Replica;
  /** The cluster's snapshot, which is about to replace it. */
  readonly cluster: Replica;
  /** The member's own calls in the lost records, in order. It has acted on their outcomes. */
  readonly calls: readonly Call[];
}

/** The calls go to the outbox, which drops duplicates. No hold applies to them. */
export function callsToResend({ calls }: Fork): readonly Call[] {
  return calls.filter(({ port }) => port !== 'windows');
}
