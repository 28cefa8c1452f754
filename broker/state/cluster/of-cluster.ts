/** Whether a state is that of a cluster's broker, for those who need nothing else of a cluster and load none of it. */

import type { StateStore } from '../sqlite/database.ts';

/** Of the entries that say that a broker has left: what its log has seen before is of another cluster than any later one. */
export const LEAVE_OPERATION = 'cluster.leave';

/** Also of a state that was opened as it is, with an earlier schema. */
export function isOfCluster(store: StateStore): boolean {
  return (
    store.sql("SELECT 1 FROM sqlite_schema WHERE name = 'cluster_copy'").get() !== undefined &&
    store.sql('SELECT 1 FROM cluster_copy').get() !== undefined
  );
}
