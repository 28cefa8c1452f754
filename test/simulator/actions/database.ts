/** What happens to a cluster's database, and to the brokers' links to it. */

import { sleep } from '../deployment/virtual-time.ts';
import { alarmsOf } from '../model/alarms.ts';
import { hasSucceeded } from '../model/outcome.ts';
import { HSM_TROUBLES, type Trouble } from '../model/situation.ts';
import { MINUTE, SECOND } from '../model/terms.ts';
import { SETTLE_MS } from '../world.ts';
import { type Action, type Actions, action, type Turn } from './action.ts';
import { signing } from './spending.ts';

/** The manual gives a majority ten seconds to go on after a failover. */
const FAILOVER_MS = 10 * SECOND;
/** Long enough for the leader's next snapshot and its next heartbeat. */
const REPORT_MS = 10 * SECOND;
const SUBSCRIBER = 'a subscriber can confirm commits';
const REFUSAL = 'the database refuses snapshots';

/** While every member is in touch, the cluster must recover from these by itself. */
function databaseEvent(weight: number, trouble: Trouble, happen: (turn: Turn) => void): Action {
  return action(weight, async (turn) => {
    const { deployment, model } = turn.world;
    if (!deployment.isCluster) return false;
    happen(turn);
    await sleep(2 * SETTLE_MS);
    if (model.situation.hasOnly(...HSM_TROUBLES, 'wrong-clock')) return true;
    model.situation.begin(trouble);
    await sleep(FAILOVER_MS);
    return true;
  });
}

/** Every member's `status` must raise the alarm `id` while the fault lasts, and none may raise it afterwards. */
function reportedFault(
  id: string,
  set: (turn: Turn, isOn: boolean) => void,
  during?: (turn: Turn) => Promise<void>,
): Action {
  // Each ends within its step, so it meets few other actions.
  return action(0.2, async (turn) => {
    const { world } = turn;
    const { deployment, model } = world;
    if (!deployment.isCluster || !model.situation.isHealthy) return false;
    for (const isOn of [true, false]) {
      set(turn, isOn);
      await sleep(REPORT_MS);
      for (const host of deployment.running) {
        const { response } = await deployment.network.call(host, 'operator', 'Admin.GetStatus', {});
        if (alarmsOf(response).some((alarm) => alarm.id === id) === isOn) continue;
        model.verdicts.violation(
          isOn ? 'false-answer' : 'alarm-stays',
          `the status of ${host.name} is wrong about ${id}`,
        );
      }
      if (isOn) await during?.(turn);
    }
    return true;
  });
}

export const DATABASE: Actions = {
  /** The promoted standby lacks the records of up to three steps. */
  failover: databaseEvent(2, 'failover', ({ world: { deployment }, pick }) =>
    deployment.database.promote(pick(deployment.pastDatabases.splice(0).slice(-4))),
  ),
  'restore-database': databaseEvent(0.5, 'restored-database', ({ world: { deployment }, pick }) =>
    deployment.database.restore(pick(deployment.pastDatabases.splice(0))),
  ),
  vacuum: databaseEvent(1.5, 'vacuum', ({ world }) => world.deployment.database.vacuum()),

  'refuse-snapshots': reportedFault('cluster-compaction-failing', ({ world: { deployment } }, isOn) => {
    deployment.database.snapshotRefusal = isOn ? REFUSAL : undefined;
    if (isOn) deployment.database.content.snapshot = undefined;
  }),
  subscribe: reportedFault(
    'cluster-standby-asynchronous',
    ({ world: { deployment } }, isOn) => {
      deployment.database.durability = isOn ? 'asynchronous' : 'single';
      deployment.database.unpromotableQuorum = isOn
        ? { risk: { problem: SUBSCRIBER, remedy: 'list only the standbys' }, hasStandby: true }
        : undefined;
    },
    async ({ world, host }) => {
      const { situation, verdicts } = world.model;
      situation.begin('asynchronous-database');
      const uses = await world.requestAtOnce([[host, signing('nightly')]]);
      situation.end('asynchronous-database');
      if (uses.some(hasSucceeded))
        verdicts.violation('spent-twice', 'a failover could lose a released spend');
    },
  ),

  'rewrite-journal': action(0.3, async ({ world, host }) => {
    if (!world.deployment.isCluster || !world.model.situation.isHealthy) return false;
    await sleep(SETTLE_MS);
    const isRewritten = await world.change(host, 'cluster rewrite-journal');
    world.deployment.pastDatabases.length = 0;
    await sleep(2 * SETTLE_MS);
    return isRewritten;
  }),
};

export const PARTITIONS: Actions = {
  /** One broker, all the others, or every one loses the database. */
  partition: action(1.5, async ({ world, host, pick }) => {
    const { hosts, isCluster } = world.deployment;
    if (!isCluster) return false;
    for (const cut of pick([[host], hosts.filter((other) => other !== host), hosts])) {
      world.partition(cut);
    }
    return true;
  }),

  reconnect: action(3, async ({ world }) => {
    const cut = world.deployment.hosts.filter(({ isPartitioned }) => isPartitioned);
    if (cut.length === 0) return false;
    for (const host of cut) host.isPartitioned = false;
    // A broker that started without the database now logs in to its tokens.
    await world.pass(2 * MINUTE);
    await world.pass(2 * MINUTE);
    const { situation, restrictions } = world.model;
    await world.restartExcluded();
    for (const host of cut) situation.end('partitioned', host.name);
    if (situation.isHealthy) restrictions.confirmStored(++world.model.order);
    return true;
  }),
};
