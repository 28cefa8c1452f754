/** Replicas of a cluster whose journal lacks the switch-over. */

import { Replica } from '../../../broker/state/cluster/replica.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';

/** Returns a replica at the start of that cluster, to which `a`, `b` and `c` have each written a record before. */
export function oldReplica(): StateStore {
  const store = new StateStore(':memory:');
  store.sql("INSERT INTO cluster_origin VALUES ('a', 1), ('b', 1), ('c', 1)").run();
  new Replica(store).beginAt('test old', { version: 0, root: '0'.repeat(64) });
  return store;
}
