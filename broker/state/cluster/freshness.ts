/** Limits how long a clustered broker keeps serving from a stale replica. */

import { Failure } from '../../common/errors/failure.ts';
import type { Cluster } from './cluster.ts';

export interface Freshness {
  /** May be infinite. */
  ageMs(): number;
  /** The current value of `cluster.grace`, in milliseconds. */
  graceMs(): number;
  /** True if the replica is too old to authorise anything, because it may lack a freeze or a stricter policy. */
  isBeyondGrace(): boolean;
  /** See `Cluster.divergence`. */
  divergence(): string | undefined;
}

export function freshnessOf(
  cluster: Pick<Cluster, 'viewAgeMs' | 'divergence'>,
  graceMs: () => number,
): Freshness {
  return {
    ageMs: () => cluster.viewAgeMs(),
    graceMs,
    divergence: () => cluster.divergence,
    isBeyondGrace: () => cluster.viewAgeMs() > graceMs(),
  };
}

/** Workloads see this failure, so it omits the cause and is identical for every key and rule. */
export function staleReplicaFailure(): Failure {
  return new Failure(
    'STATE_UNAVAILABLE',
    "this broker's replica of the cluster state is too stale for this request",
    { because: 'replica-stale' },
  );
}
