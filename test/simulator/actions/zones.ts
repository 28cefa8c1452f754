/** A zone fails with the database's primary and one member, just after that member has written something. */

import { sleep } from '../deployment/virtual-time.ts';
import { SECOND } from '../model/terms.ts';
import { type Actions, action } from './action.ts';
import { SIGNING } from './data.ts';
import { BACKUPS, restoreState } from './disks.ts';
import { removeMember } from './members.ts';
import { PROBES } from './probes.ts';
import { QUOTAS } from './quotas.ts';
import { TRAFFIC } from './traffic.ts';

const SPENDS = [
  TRAFFIC['spend-everything'],
  TRAFFIC['spend-everything'],
  PROBES['spend-again'],
  QUOTAS['spend-hourly'],
];

export const ZONES: Actions = {
  'zone-fails': action(2, async (turn) => {
    const { world, host, pick } = turn;
    const { deployment, model } = world;
    if (deployment.hosts.length < 2 || !model.situation.isHealthy) return false;
    if (pick([true, true, false])) await BACKUPS.backup.run(turn);
    const standby = deployment.database.backup();
    deployment.pastDatabases.length = 0;
    const others = deployment.hosts.filter((other) => other !== host);
    for (const other of others) world.partition(other);
    await pick(SPENDS).run(turn);
    await TRAFFIC['restrict-everything'].run(turn);
    if (pick([true, false])) await world.stop(host, 'crashed');
    else world.partition(host);
    deployment.database.promote(standby);
    model.situation.begin('failover');
    for (const other of others) other.isPartitioned = false;
    await sleep(14 * SECOND);
    for (const other of others) model.situation.end('partitioned', other.name);
    return true;
  }),

  /** The majority goes on working, until its journal is longer than the one that the silent member has seen. */
  'outgrow-absent': action(0.3, async (turn) => {
    const host = turn.world.deployment.running.find(({ isPartitioned }) => !isPartitioned);
    if (host === undefined) return false;
    for (let issued = 0; issued < 40; issued++) {
      if (!(await SIGNING['issue-certificate'].run({ ...turn, host }))) return false;
    }
    return true;
  }),

  /** The silent member returns without its state, or never. */
  'lose-absent': action(1, async ({ world }) => {
    const absent = world.deployment.hosts.find(
      ({ broker, isPartitioned }) => broker === undefined || isPartitioned,
    );
    if (absent === undefined) return false;
    return await (world.backup?.host === absent ? restoreState(world) : removeMember(world, absent, true));
  }),
};
