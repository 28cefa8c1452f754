/** How long a broker of a cluster goes on with what it has last heard of the others. */

import { Failure } from '../../common/errors/failure.ts';
import type { Cluster } from './cluster.ts';

export interface Freshness {
  /** Milliseconds; may be infinite. */
  ageMs(): number;
  /** `cluster.grace` as it is in force, in milliseconds. */
  graceMs(): number;
  /** A freeze, or a narrower policy, may have been waiting for so long that nothing is granted here any more. */
  isBeyondGrace(): boolean;
}

export function freshnessOf(cluster: Pick<Cluster, 'viewAgeMs'>, graceMs: () => number): Freshness {
  return {
    ageMs: () => cluster.viewAgeMs(),
    graceMs,
    isBeyondGrace: () => cluster.viewAgeMs() > graceMs(),
  };
}

/** One text for every key and rule, and without the cause: workloads are told it. */
export function staleView(): Failure {
  return new Failure(
    'STATE_UNAVAILABLE',
    "this broker's view of what its cluster shares is too old for this",
  );
}
