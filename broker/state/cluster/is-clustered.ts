/** Detects whether a state belongs to a cluster, without loading the cluster modules. */

import type { StateStore } from '../sqlite/database.ts';

/** The audit operation for leaving a cluster. Journal versions in earlier entries do not apply to any later cluster. */
export const LEAVE_OPERATION = 'cluster.leave';

/** Also works on a state that was opened without migration and has an older schema. */
export function isClusteredState(store: StateStore): boolean {
  return (
    store.sql("SELECT 1 FROM sqlite_schema WHERE name = 'cluster_copy'").get() !== undefined &&
    store.sql('SELECT 1 FROM cluster_copy').get() !== undefined
  );
}
