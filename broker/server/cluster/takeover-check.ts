/** Finds out, while the old broker still serves, whether the cluster would refuse the start of an upgrade's new broker. */

import { JournalError } from '../../state/cluster/journal.ts';
import { publicKeyOf, Roster } from '../../state/cluster/member/roster.ts';
import { Statements } from '../../state/cluster/member/statements.ts';
import { refuseUnsupportedPeers } from '../../state/cluster/member/window-check.ts';
import { PostgresJournal } from '../../state/cluster/postgres/postgres-journal.ts';
import { Replica } from '../../state/cluster/replica.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import type { ClusterConfig } from '../config/cluster.ts';
import { requireOwnKey } from './membership.ts';

/**
 * Only reads the database. If that is unreachable, the upgrade goes on, as a start would.
 * @param store the copy of the old broker's state
 * @throws StateError if this broker has the wrong key, or a running member is outside the window
 */
export async function checkTakeover(
  cluster: ClusterConfig,
  origin: string,
  store: StateStore,
): Promise<void> {
  const privateKey = await requireOwnKey(cluster, origin);
  const replica = new Replica(store);
  const known = replica.remembered();
  if (known === undefined) return;
  const listed = new Map(cluster.members.map((one) => [one.origin, publicKeyOf(one.publicKey)]));
  const roster = new Roster(replica, () => listed);
  const statements = new Statements(origin, privateKey, () => roster.members());
  const journal = new PostgresJournal(() => cluster.database);
  try {
    const poll = await journal.poll(replica.position.version);
    await refuseUnsupportedPeers({ journal, statements }, known.cluster, poll);
  } catch (error) {
    if (!(error instanceof JournalError)) throw error;
  } finally {
    await journal.close();
  }
}
