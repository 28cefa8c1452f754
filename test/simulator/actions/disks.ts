/** Backups, restores and reverted disks. */

import { readFileSync, rmSync } from 'node:fs';
import type { Hsm } from '../deployment/hsm.ts';
import { KEYS } from '../model/terms.ts';
import type { World } from '../world.ts';
import { type Actions, action } from './action.ts';
import { startAlone } from './members.ts';
import { adviceIn } from './remedies.ts';

/** A member needs a backup from its present cluster. */
export function canRestoreState({ deployment, backup, branchedAt }: World): boolean {
  if (backup === undefined || backup.order < branchedAt) return false;
  return deployment.hosts.includes(backup.host) && backup.isOfMember === deployment.isCluster;
}

/** Returns each `KEY@VERSION` that a label on the HSMs names. */
async function versionsOn(hsms: readonly Hsm[]): Promise<string[]> {
  const labels: string[] = [];
  for (const { device } of hsms) {
    const { administration } = device.seenAnew();
    let cursor = '';
    do {
      const page = await administration.list(cursor);
      labels.push(...page.objects.map(({ label }) => label));
      cursor = page.cursor;
    } while (cursor !== '');
  }
  return labels.filter((label) => label.includes('#')).map((label) => label.replace('#', '@'));
}

async function expectHolds({ deployment, model, backup }: World): Promise<void> {
  const { a, b } = deployment.hsms;
  const onHsms = await versionsOn(Object.values(deployment.hsms));
  const onWorkingHsms = model.situation.hasHsmTrouble ? [] : await versionsOn([a, b]);
  model.holds.restored({ backedUp: backup.versions, onHsms, onWorkingHsms }, model.uses);
}

/** The disk with a broker's state fails, and its audit log survives. */
export async function restoreState(world: World): Promise<boolean> {
  if (!canRestoreState(world)) return false;
  const { model, backup } = world;
  const { host } = backup;
  // A cluster's database still has them.
  if (!world.deployment.isCluster) model.backedUpVersions = backup.versions;
  await world.stop(host, 'crashed');
  if (!world.deployment.isCluster) await expectHolds(world);
  rmSync(host.path('data/state'), { recursive: true });
  world.loseRecordsOf(host);
  model.spends.forgetGrants();
  model.restrictions.doubtStored();
  model.restrictions.doubtLiftsSince(backup.order);
  const isRestored = await world.change(
    host,
    `restore ${backup.name} --keep-log --config ${host.path('lastmile.yaml')}`,
  );
  model.clocks.unseenAt = model.order;
  model.situation.begin('recovery');
  await world.start(host);
  return isRestored;
}

export const BACKUPS: Actions = {
  backup: action(1.5, async ({ world, host }) => {
    const name = world.uniqueName('backup');
    const { code } = await world.command(
      host,
      `backup create ${name} --config ${host.path('lastmile.yaml')}`,
    );
    const members = [...world.deployment.hosts, ...world.formerMembers.map((former) => former.host)];
    if (code === 0)
      world.backup = {
        name,
        versions:
          host.broker &&
          Object.values(KEYS).flatMap((key) => host.versions(key).map(({ version }) => `${key}@${version}`)),
        host,
        order: world.model.order,
        members,
        isOfMember: world.deployment.isCluster,
      };
    return code === 0;
  }),

  /** Every machine is lost. These are steps 1 and 2 of docs/runbooks/machine-lost.md, and `repair` does the rest. */
  restore: action(0.8, async ({ world, host: old, pick }) => {
    const { deployment, model, backup } = world;
    if (backup === undefined) return false;
    for (const lost of deployment.hosts) await world.stop(lost, 'crashed');
    const host = deployment.buildHost(
      pick([readFileSync(old.path('policy.yaml'), 'utf8'), world.savedPolicy]),
    );
    host.origin = backup.host.origin;
    host.dataId = old.dataId;
    host.writeConfiguration();
    await expectHolds(world);
    model.lose('restore', (use) => use.order > backup.order || use.host !== backup.host.name);
    model.rewind(backup.order, 'changesAfterBackup');
    model.clocks.unseenAt = model.order;
    const { code, answer, printed } = await world.command(
      host,
      `restore ${backup.name} --config ${host.path('lastmile.yaml')} --reason simulated`,
    );
    if (code !== 0) {
      model.verdicts.violation('does-not-start', `the restore fails: ${printed}`);
      return false;
    }
    host.origin = answer.origin;
    world.restoredFrom = backup.name;
    const others = backup.members.filter((other) => other !== backup.host);
    await startAlone(
      world,
      host,
      others.map((other) => ({ host: other, isLost: true })),
    );
    // The model expects the changes after the backup to be lost, so this operator repeats none.
    await world.change(host, 'unfreeze rule all-after-restore');
    return true;
  }),

  'restore-state': action(0.6, ({ world }) => restoreState(world)),

  /** Accepts the gaps that a query reports, with the commands that it prints. */
  'accept-gap': action(1, async ({ world, host }) => {
    const { printed } = await world.command(host, 'audit query --kind key-use --count');
    let count = 0;
    for (const line of adviceIn(printed).filter((advice) => advice.startsWith('audit accept-gap'))) {
      if ((await world.command(host, line)).code === 0) count++;
    }
    return count > 0;
  }),
};

export const SNAPSHOTS: Actions = {
  snapshot: action(1.5, async ({ world, host }) => {
    await host.copyData('snapshot');
    world.snapshots.set(host, { name: 'snapshot', host, order: world.model.order, at: world.model.now() });
    return true;
  }),

  /** The platform team brings a machine back from its last snapshot, and tells nobody. */
  revert: action(1, async ({ world, pick }) => {
    const { deployment, model, snapshots } = world;
    const host = pick(deployment.hosts.filter((one) => snapshots.has(one)));
    if (host === undefined) return false;
    const { name, order, at } = snapshots.get(host);
    snapshots.delete(host);
    await world.pass(0);
    await world.stop(host, 'crashed');
    host.replaceData(name);
    world.loseRecordsOf(host);
    model.crashed(host.name, at);
    world.branchedAt = ++model.order;
    const isLost = (use) => use.order > order && use.host === host.name;
    if (deployment.isCluster) {
      model.lose('reverted-member', isLost);
      const heardUntil = world.heardUntil.get(host) ?? 0;
      model.overlook('sinceLastHeartbeat', (use) => isLost(use) && use.order > heardUntil);
    } else {
      model.lose('reverted-broker', isLost);
      model.overlook('revertedBroker', isLost);
      model.rewind(order, 'revertedBroker');
      model.holds.reverted();
    }
    model.clocks.unseenAt = model.order;
    model.situation.begin('recovery');
    await world.start(host);
    return true;
  }),
};
