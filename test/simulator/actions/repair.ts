/** Ends every accident, follows the remedies of the brokers' alarms, and checks that all is well again. */

import type { Host } from '../deployment/host.ts';
import { sleep } from '../deployment/virtual-time.ts';
import { type Alarm, alarmsOf, describeAlarm } from '../model/alarms.ts';
import { DATABASE_TROUBLES } from '../model/situation.ts';
import { KEYS, MINUTE } from '../model/terms.ts';
import { SETTLE_MS, type World } from '../world.ts';
import { type Actions, action } from './action.ts';
import { produce, readEachVersion, signJwt } from './data.ts';
import { settleDoubts } from './doubts.ts';
import { ROTATED_KEYS } from './keys.ts';
import { settleFormerMembers } from './members.ts';
import { tryRestricted } from './probes.ts';
import { checkStatus } from './questions.ts';
import { follow, REFUSES_TO_START } from './remedies.ts';

/** One remedy can lead to another alarm, and an alarm about many things gives the commands for the first few. */
const MAX_ROUNDS = 20;
/** A failed self-test backs off for up to a minute of the broker's ticks, which a jump in time does not run. */
const RETEST_MS = MINUTE;
/** These also end by themselves, which would hide that their command did nothing. */
const NOT_WAITED_OUT = ['clock-stepped', 'key-change-postponed', 'rotation-postponed-by-restore'];

interface Raised {
  readonly host: Host;
  readonly alarm: Alarm;
}

async function repairMachines(world: World): Promise<void> {
  const { hosts, hsms } = world.deployment;
  const hadLostKey = hosts.some(({ lostObjects }) => lostObjects.size > 0);
  for (const hsm of Object.values(hsms)) hsm.condition = 'working';
  for (const host of hosts) {
    host.isPartitioned = false;
    host.clockErrorMs = 0;
    host.lostObjects.clear();
  }
  for (const host of hosts) await world.start(host);
  if (hadLostKey) await sleep(RETEST_MS);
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
  // The freeze of a credential is itself the remedy for a copied or abandoned certificate. A removal is permanent.
  const frozen = restrictions.subjects('freeze').filter((subject) => !/^(credential|cut-off) /.test(subject));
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

async function alarmsAt(world: World, host: Host): Promise<Alarm[]> {
  const refusal = await world.start(host);
  if (refusal !== undefined) {
    return [{ id: REFUSES_TO_START, about: [], summary: refusal.message, remedy: refusal.remedy ?? [] }];
  }
  const { answer, printed } = await world.command(host, 'status');
  if (answer === undefined) return [{ id: 'no status', about: [], summary: printed, remedy: [] }];
  const { verdicts } = world.model;
  const alarms = alarmsOf(answer);
  if (answer.state !== 'serving' && !answer.alarms.some(({ severity }) => severity === 'critical')) {
    verdicts.violation('false-answer', `no critical alarm says: ${answer.notServing}`);
  }
  // Another remedy would end this alarm later, and hide that it outlasted its cause.
  for (const key of alarms.find(({ id }) => id === 'restore-encryption-disabled')?.about ?? []) {
    if (host.versions(key).findLast(({ state }) => state === 'active')?.decryptOnly) continue;
    verdicts.violation('false-alarm', `status says that ${key} cannot encrypt, but it can`);
  }
  return alarms;
}

/** Follows each broker's remedies once, without their waits. */
async function followOnce(world: World): Promise<Raised[]> {
  await world.restartExcluded();
  await settleFormerMembers(world, world.deployment.hosts[0]);
  await liftRestrictions(world, world.deployment.hosts[0]);
  const raised: Raised[] = [];
  for (const host of world.deployment.hosts) {
    for (const alarm of await alarmsAt(world, host)) {
      await follow({ world, host, alarm });
      raised.push({ host, alarm });
    }
  }
  return raised;
}

const nameOf = ({ host, alarm }: Raised) => `${host.name} ${alarm.id} ${alarm.about}`;

function waitsOf(raised: Raised) {
  const { id, remedy } = raised.alarm;
  return remedy
    .filter(({ untilMs, when }) => untilMs > 0 && (when || !NOT_WAITED_OUT.includes(id)))
    .map(({ untilMs, when }) => ({ name: nameOf(raised), untilMs: Number(untilMs), isPromise: !when }));
}

/** Returns the alarms that remain. The operator waits only once the commands change nothing, and only as told. */
async function followRemedies(world: World): Promise<Alarm[]> {
  world.repairedAt = ++world.model.order;
  let before: Raised[] = [];
  /** The alarms whose remedies said that they would have ended by now. */
  let due: string[] = [];
  const retried = new Set<string>();
  for (let round = 0; round < MAX_ROUNDS; round++) {
    const raised = await followOnce(world);
    const late = raised.filter((one) => due.includes(nameOf(one)));
    if (raised.length === 0 || late.length > 0) return late.map(({ alarm }) => alarm);
    const isStuck = raised.map(nameOf).join() === before.map(nameOf).join();
    before = raised;
    due = [];
    if (!isStuck) {
      retried.clear();
      await sleep(SETTLE_MS);
      continue;
    }
    const waits = raised.flatMap(waitsOf).filter(({ name, isPromise }) => isPromise || !retried.has(name));
    if (waits.length === 0) break;
    const untilMs = Math.min(...waits.map((wait) => wait.untilMs));
    await waitUntil(world, untilMs);
    const ended = waits.filter((wait) => wait.untilMs <= world.model.now());
    due = ended.filter(({ isPromise }) => isPromise).map(({ name }) => name);
    for (const { name } of ended) retried.add(name);
  }
  return before.map(({ alarm }) => alarm);
}

/** A broker does nothing during a jump in time, so the end of the wait passes in several. */
async function waitUntil(world: World, untilMs: number): Promise<void> {
  for (const leftMs of [2 * MINUTE, MINUTE, MINUTE / 2, 0]) {
    const ms = untilMs - leftMs - world.model.now();
    if (ms > 0) await world.pass(ms);
  }
}

/** A cluster reports the key versions of lost records only after it has given its members time to record them. */
async function followLateRemedies(world: World): Promise<Alarm[]> {
  for (const ms of [MINUTE, MINUTE]) await world.pass(ms);
  const remaining = await followRemedies(world);
  const [host] = world.deployment.hosts;
  const { answer } = await world.command(host, 'keys unknown');
  // A key that the catalog lacks may be another broker's, and raises no alarm.
  if (remaining.length === 0 && answer?.objects.some(({ key }) => host.versions(key).length > 0)) {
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
    const remaining = await followRemedies(world);
    const mayLackRecords = situation.hasAny(...DATABASE_TROUBLES);
    if (remaining.length === 0 && mayLackRecords) remaining.push(...(await followLateRemedies(world)));
    for (const text of new Set(remaining.map(describeAlarm))) verdicts.violation('alarm-stays', text);
    if (remaining.length > 0) return false;
    situation.endAll();
    world.model.clocks.acceptedAt = ++world.model.order;
    world.model.backedUpVersions = undefined;
    await settleDoubts(world, world.deployment.hosts[0]);
    await checkServing(world);
    return true;
  }),
};
