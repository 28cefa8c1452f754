/** Actions that wait until just before something is due, and then until just after. */

import { alarmsOf } from '../model/alarms.ts';
import { WINDOWS } from '../model/clocks.ts';
import { DESTROY_AFTER, HOUR, KEYS, MINUTE } from '../model/terms.ts';
import type { World } from '../world.ts';
import { type Actions, action, type Turn } from './action.ts';
import { produce } from './data.ts';
import { race, signing } from './spending.ts';

/** Scheduled work may be late, but then `status` must say so. */
export async function requireAlarm(world: World, about: string, text: string): Promise<void> {
  for (const host of world.deployment.running) {
    const { answer } = await world.command(host, 'status');
    if (alarmsOf(answer).some((alarm) => alarm.about.includes(about))) return;
  }
  world.model.verdicts.violation('overdue', `${text}, and no alarm says why`);
}

/** Returns the version with which each broker makes a MAC or a ciphertext. */
async function versionsInUse({ world }: Turn, operation: 'encrypt' | 'mac'): Promise<number[]> {
  const versions = [];
  for (const host of world.deployment.running) {
    if (await produce(world, host, operation)) versions.push(world.model.uses.at(-1).response.version);
  }
  return versions;
}

export const DESTRUCTION_DEADLINES: Actions = {
  'await-destruction': action(4, async ({ world, host, pick }) => {
    const { holdings, situation, verdicts, now } = world.model;
    const scheduled = Object.values(KEYS).flatMap((key) => host.versions(key));
    const due = pick(scheduled.filter(({ state }) => state === 'destroy-scheduled'));
    if (due === undefined) return false;
    const name = `${due.name}@${due.version}`;
    const { at } = holdings.destructions.get(name);
    await world.pass(Math.max(0, at + DESTROY_AFTER - 5 * MINUTE - now()));
    for (const ms of [10 * MINUTE, 10 * MINUTE]) await world.pass(ms);
    // A recovery starts the waiting period again, and a wrong clock can date its end later.
    const mustBeDone = situation.isHealthy && !situation.hadSince(at, 'recovery', 'wrong-clock');
    const isDestroyed = holdings.destroyedVersions.has(name);
    if (!mustBeDone) return isDestroyed;
    const hsms = Object.values(world.deployment.hsms).map(({ device }) => device);
    const isOnHsm = due.objects.some(({ ckaId, tokenSerial }) =>
      hsms.some(({ info, objects }) => info.serial === tokenSerial && objects.includes(ckaId)),
    );
    const { state } = (await world.versions(host, due.name)).find((one) => one.name === name);
    if (state !== 'destroyed') await requireAlarm(world, name, `${name} is not destroyed`);
    else if (isOnHsm) verdicts.violation('false-answer', `${name} is shown as destroyed, but an HSM has it`);
    return isDestroyed;
  }),
};

export const ROTATION_DEADLINES: Actions = {
  'await-rotation': action(3, async (turn) => {
    const { world, host, pick } = turn;
    const { situation, verdicts } = world.model;
    const [key, operation] = pick([
      [KEYS.data, 'encrypt'],
      [KEYS.mac, 'mac'],
    ]);
    const newest = host.versions(key).findLast(({ state }) => state !== 'pre-activation')?.version;
    if (!situation.isHealthy || !(await world.change(host, `keys rotate ${key} --overlap 1h`))) return false;
    const next = (await world.versions(host, key)).at(-1);
    // The rotation waits for a drained token.
    if (next.version === newest) return false;
    if (pick([true, false])) await world.stop(host).then(() => world.start(host));
    await world.pass(HOUR - 2 * MINUTE);
    if ((await versionsInUse(turn, operation)).includes(next.version)) {
      verdicts.violation('wrong-time', `${next.name} is used before its overlap ends`);
    }
    for (const ms of [10 * MINUTE, 2 * MINUTE]) await world.pass(ms);
    const isDone = (await versionsInUse(turn, operation)).every((version) => version >= next.version);
    if (!isDone) await requireAlarm(world, key, `${next.name} has not taken over`);
    return isDone;
  }),
};

export const WINDOW_DEADLINES: Actions = {
  'await-window': action(3, async (turn) => {
    const { world, pick } = turn;
    const [workload, isOpen] = pick(Object.entries(WINDOWS));
    const now = world.model.now();
    let edge = Math.ceil((now + 2 * MINUTE) / HOUR) * HOUR;
    while (isOpen(edge) === isOpen(edge - 1)) edge += HOUR;
    let hasSigned = false;
    for (const ms of [0, edge - 2 * MINUTE - now, 4 * MINUTE]) {
      if (ms > 0) await world.pass(ms);
      if (await race(turn, world.deployment.running.length, signing(workload))) hasSigned = true;
    }
    return hasSigned;
  }),
};
