/** Ends every accident, follows the advice that the brokers print, and checks that all is well again. */

import type { Host } from '../deployment/host.ts';
import { isPostponement, warningsOf } from '../model/alarms.ts';
import { DATABASE_TROUBLES } from '../model/situation.ts';
import { DAY, HOUR, KEYS, MINUTE } from '../model/terms.ts';
import type { World } from '../world.ts';
import { type Actions, action } from './action.ts';
import { follow } from './advice.ts';
import { produce, readEachVersion, signJwt } from './data.ts';
import { settleDoubts } from './doubts.ts';
import { ROTATED_KEYS } from './keys.ts';
import { settleFormerMembers } from './members.ts';
import { tryRestricted } from './probes.ts';
import { checkStatus } from './questions.ts';

/** How long the operator waits after each round of advice. Some of it starts a rotation or a destruction. */
const PATIENCE_MS = [0, 2 * MINUTE, 2 * MINUTE, 2 * HOUR, 25 * HOUR, 8 * DAY, 2 * HOUR, 0];

async function repairMachines(world: World): Promise<void> {
  const { hosts, hsms } = world.deployment;
  for (const hsm of Object.values(hsms)) hsm.condition = 'working';
  for (const host of hosts) {
    host.isPartitioned = false;
    host.clockErrorMs = 0;
  }
  for (const host of hosts) await world.start(host);
  await world.pass(2 * MINUTE);
  await world.restartExcluded();
  await world.pass(2 * MINUTE);
}

async function checkServing(world: World): Promise<void> {
  for (const host of world.deployment.hosts) {
    await readEachVersion(world, host);
    await produce(world, host, 'encrypt');
    await signJwt(world, host);
  }
}

/** Takes back the restrictions that can be taken back, so that none explains a refusal or a warning. */
export async function liftRestrictions(world: World, host: Host): Promise<void> {
  const { restrictions, holdings } = world.model;
  // The freeze of a credential is itself the remedy for a copied or abandoned certificate.
  const frozen = restrictions.subjects('freeze').filter((subject) => !subject.startsWith('credential '));
  for (const subject of frozen) await world.change(host, `unfreeze ${subject}`);
  for (const token of restrictions.subjects('drain')) await world.change(host, `tokens undrain ${token}`);
  if (restrictions.subjects('below-minimum').length > 0)
    await world.change(host, `keys min-decrypt-version ${KEYS.data}@1 --lower`);
  for (const key of ROTATED_KEYS) {
    for (const { name, version, state } of await world.versions(host, key)) {
      if (state === 'suspended') await world.change(host, `keys resume ${name}`);
      // The runbooks tell the operator to repeat an activation that a restore or a revert has lost.
      const wasActive = holdings
        .of(key, version)
        .some(({ madeBy }) => ['restore', 'reverted-broker'].includes(madeBy.lostBy));
      if (state === 'pre-activation' && wasActive) await world.change(host, `keys activate ${name}`);
    }
  }
}

async function complaintsOf(world: World, host: Host): Promise<string[]> {
  const refusal = await world.start(host);
  if (refusal !== undefined) return [`the broker does not start: ${refusal}`];
  const { answer, printed } = await world.command(host, 'status');
  if (answer === undefined) return [printed];
  // Other advice would end this warning later, and hide that it outlasted its cause.
  for (const key of /encryption is disabled for ([^:]*)/.exec(printed)?.[1].split(', ') ?? []) {
    if (host.versions(key).findLast(({ state }) => state === 'active')?.decryptOnly) continue;
    world.model.verdicts.violation('false-alarm', `status says that ${key} cannot encrypt, but it can`);
  }
  return [...warningsOf(answer), ...(answer.notServing ?? [])];
}

/** Returns the warnings that remain. */
async function followAdvice(world: World): Promise<string[]> {
  let remaining: string[] = [];
  let advisedHoursAgo: string[] = [];
  for (const patienceMs of PATIENCE_MS) {
    await world.restartExcluded();
    await settleFormerMembers(world, world.deployment.hosts[0]);
    await liftRestrictions(world, world.deployment.hosts[0]);
    remaining = [];
    for (const host of world.deployment.hosts) {
      const complaints = await complaintsOf(world, host);
      for (const complaint of complaints) await follow(world, host, complaint);
      remaining.push(...complaints);
    }
    if (remaining.length === 0) break;
    // More waiting would end a postponement too, and hide that its advice did nothing.
    const stale = remaining.filter((text) => isPostponement(text) && advisedHoursAgo.includes(text));
    if (stale.length > 0) return stale;
    if (patienceMs >= HOUR) advisedHoursAgo = remaining;
    await world.pass(patienceMs);
  }
  return remaining;
}

/** A cluster reports the key versions of lost records only after it has given its members time to record them. */
async function followLateAdvice(world: World): Promise<string[]> {
  for (const ms of [MINUTE, MINUTE]) await world.pass(ms);
  const remaining = await followAdvice(world);
  const { answer } = await world.command(world.deployment.hosts[0], 'keys unknown');
  if (remaining.length === 0 && answer?.objects.length > 0) {
    world.model.verdicts.violation(
      'false-answer',
      'the tokens have versions of lost records, and no status says so',
    );
  }
  return remaining;
}

export const REPAIRS: Actions = {
  repair: action(1, async ({ world }) => {
    const { situation, restrictions, verdicts } = world.model;
    const { troubles } = situation;
    if (troubles.length > 0) {
      await repairMachines(world);
      situation.endTemporary();
      // A temporary state needs no operator afterwards.
      if (situation.isHealthy) {
        restrictions.confirmStored(++world.model.order);
        await checkServing(world);
        await checkStatus(world);
      }
      for (const host of world.deployment.running) await tryRestricted(world, host);
    }
    const remaining = await followAdvice(world);
    const mayLackRecords = situation.hasAny(...DATABASE_TROUBLES);
    if (remaining.length === 0 && mayLackRecords) remaining.push(...(await followLateAdvice(world)));
    for (const warning of new Set(remaining)) verdicts.violation('alarm-stays', warning);
    if (remaining.length > 0) return false;
    situation.endAll();
    world.model.backedUpVersions = undefined;
    await settleDoubts(world, world.deployment.hosts[0]);
    await checkServing(world);
    return true;
  }),
};
