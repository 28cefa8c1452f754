/** Founds a cluster, changes its members and leaves it, as docs/guides/cluster.md describes. */

import { readFileSync } from 'node:fs';
import type { Host } from '../deployment/host.ts';
import { sleep } from '../deployment/virtual-time.ts';
import { SETTLE_MS, type World } from '../world.ts';
import { type Actions, action } from './action.ts';

const MAX_MEMBERS = 3;

async function clusterKey(world: World, host: Host): Promise<string> {
  const { answer } = await world.command(
    host,
    `cluster key ${host.path('cluster.key')} --origin ${host.origin}`,
  );
  return answer.publicKey;
}

async function found(world: World, host: Host): Promise<void> {
  await world.stop(host);
  world.deployment.emptyDatabase();
  world.model.situation.foundedAt = world.model.now();
  // The snapshot would not match the configuration any more.
  world.snapshots.clear();
  host.cluster = { members: [{ origin: host.origin, public_key: await clusterKey(world, host) }] };
  await world.start(host);
}

export async function addMember(world: World, at: Host): Promise<boolean> {
  const { deployment } = world;
  if (!deployment.isCluster) await found(world, at);
  const host = deployment.buildHost(readFileSync(at.path('policy.yaml'), 'utf8'));
  const { code, answer } = await world.command(
    at,
    `cluster add --origin ${host.origin} --public-key ${await clusterKey(world, host)} --reason simulated`,
  );
  if (code !== 0) return false;
  host.dataId = at.dataId;
  host.cluster = {
    members: answer.members.map(({ origin, publicKey }) => ({ origin, public_key: publicKey })),
    added_at: answer.addedAt,
  };
  world.setHosts([...deployment.hosts, host]);
  return (await world.start(host)) === undefined;
}

export async function removeMember(world: World, host: Host, isLost: boolean): Promise<boolean> {
  const { deployment, model } = world;
  const survivor = deployment.running.find((other) => other !== host);
  if (survivor === undefined) return false;
  await world.stop(host, isLost ? 'crashed' : 'stopped');
  world.loseRecordsOf(host);
  world.setHosts(deployment.hosts.filter((other) => other !== host));
  world.formerMembers.push({ host, isLost });
  model.lose('lost-disk', (use) => isLost && use.host === host.name);
  model.situation.begin('membership');
  return await world.change(survivor, `cluster remove ${host.origin}`);
}

/** Follows docs/runbooks/broker-lost.md for the members that were stopped permanently. */
export async function settleFormerMembers(world: World, at: Host): Promise<void> {
  for (const former of world.formerMembers) {
    const { host, isLost } = former;
    await world.change(at, `cluster remove ${host.origin}`);
    const isRecorded = await world.change(
      at,
      `cluster final-log ${isLost ? `--lost ${host.origin}` : host.path('data/audit')}`,
    );
    if (isRecorded) world.formerMembers = world.formerMembers.filter((other) => other !== former);
  }
}

export const MEMBERS: Actions = {
  'add-member': action(2, async ({ world, host }) => {
    if (!world.model.situation.isHealthy || world.deployment.hosts.length === MAX_MEMBERS) return false;
    return await addMember(world, host);
  }),

  /** A member is decommissioned, or its machine is lost with its disk. `repair` records its log. */
  'remove-member': action(0.7, ({ world, host, pick }) => removeMember(world, host, pick([true, false]))),

  leave: action(0.5, async ({ world, host, pick }) => {
    const { deployment, model } = world;
    if (!deployment.isCluster || host.broker === undefined) return false;
    const isNothingLost = model.situation.isHealthy && pick([true, false]);
    const others = deployment.hosts.filter((one) => one !== host);
    for (const other of others) await world.stop(other);
    for (const other of others) world.loseRecordsOf(other);
    await sleep(SETTLE_MS);
    await world.stop(host);
    const line = `cluster leave --config ${host.path('lastmile.yaml')}${isNothingLost ? ' --nothing-lost' : ''}`;
    if (!(await world.change(host, line))) return false;
    model.lose('leave', (use) => use.host !== host.name && use.lostBy !== 'restore');
    await startAlone(world, host, [
      ...world.formerMembers,
      ...others.map((other) => ({ host: other, isLost: false })),
    ]);
    return true;
  }),
};

/** Makes `host` the only broker, after a restore or after it has left its cluster. */
export async function startAlone(
  world: World,
  host: Host,
  formerMembers: World['formerMembers'],
): Promise<void> {
  host.cluster = undefined;
  world.model.situation.foundedAt = undefined;
  world.setHosts([host]);
  world.formerMembers = formerMembers;
  world.branchedAt = ++world.model.order;
  world.snapshots.clear();
  world.model.situation.begin('recovery');
  await world.start(host);
}
