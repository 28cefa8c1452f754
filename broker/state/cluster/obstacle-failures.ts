/** Converts an obstacle to writing the cluster's state into the failure that a caller gets. */

import { Failure } from '../../common/errors/failure.ts';
import type { Cause } from '../../proto/causes.ts';
import type { Obstacle, ObstacleCause } from './obstacle.ts';

/** An obstacle, or a step of synchronisation that only fails the calls in progress. */
export interface Interruption {
  readonly cause: ObstacleCause | 'syncing';
  readonly message: string;
}

const PUBLIC_CAUSES: Readonly<Record<Interruption['cause'], Cause>> = {
  'database-unreachable': 'database-unreachable',
  'replica-unwritable': 'state-unwritable',
  'standby-away': 'database-not-durable',
  'asynchronous-standby': 'database-not-durable',
  'awaits-members': 'member-absent',
  'behind-log': 'database-inconsistent',
  'peer-behind-log': 'database-inconsistent',
  'other-cluster': 'database-inconsistent',
  pruned: 'database-inconsistent',
  diverged: 'database-inconsistent',
  'invalid-record': 'database-inconsistent',
  'unknown-step': 'member-outdated',
  'duplicate-broker': 'member-excluded',
  excluded: 'member-excluded',
  starting: 'state-syncing',
  stopping: 'broker-restarting',
  syncing: 'state-syncing',
};

export function publicCauseOf({ cause }: Interruption): Cause {
  return PUBLIC_CAUSES[cause];
}

export function syncing(message: string): Interruption {
  return { cause: 'syncing', message };
}

/** Workloads see this failure too, so the database's address and error appear only in the underlying error. */
export function unavailable(
  why: Interruption,
  performed: 'no' | 'unknown' = 'no',
  isUnacknowledged = performed === 'unknown',
): Failure {
  return new Failure('STATE_UNAVAILABLE', 'this broker cannot change the cluster state at the moment', {
    because: publicCauseOf(why),
    performed,
    isUnacknowledged,
    cause: new Error(why.message),
  });
}

/** Quotes the obstacle, so it is for operators only. */
export function blockedRepair(obstacle: Obstacle): Failure {
  return new Failure('CONFLICT', obstacle.message, { because: publicCauseOf(obstacle) });
}
