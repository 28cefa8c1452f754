/** Makes a broker forget requests as early as a flood of other requests would. */

import { pruningTime } from '../../../broker/common/schedule-clock.ts';
import { pruneRequests } from '../../../broker/keyuse/enforcement/cluster-stores.ts';
import type { Core } from '../../../broker/server/wiring/core.ts';
import { DAY, SECOND, SHORT_RETENTION } from '../model/terms.ts';

export const TINY_CACHE = { perWorkload: 1 };

/** Prunes the records of requests as the broker does, but as if almost a day had passed. */
export function pruneEarly({ enforcement, cluster }: Core): Disposable {
  const { store } = enforcement.requests;
  const prune = cluster === undefined ? store.prune : pruneRequests(store, cluster);
  return setInterval(() => prune(pruningTime(enforcement.clock) + DAY - SHORT_RETENTION), SECOND);
}
