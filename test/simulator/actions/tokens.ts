/** HSM failures, and the operators' token commands. */

import { sleep } from '../deployment/virtual-time.ts';
import { isSentElsewhere } from '../model/outcome.ts';
import { HSM_TROUBLES } from '../model/situation.ts';
import { KEYS, MINUTE, SECOND } from '../model/terms.ts';
import { SETTLE_MS } from '../world.ts';
import { type Action, type Actions, action } from './action.ts';
import { produce, read } from './data.ts';
import { EXTRA_HSMS } from './extra-hsms.ts';
import { INTERRUPTIBLE, INTERRUPTION_DELAYS_MS } from './interruptible.ts';

const NAMES = ['a', 'b'];
const OPERATIONS = { [KEYS.data]: 'encrypt', [KEYS.mac]: 'mac', [KEYS.code]: 'sign' } as const;
/** Long enough for each member to probe its tokens, and to tell the others. */
const NOTICE_MS = 15 * SECOND;

function becoming(condition: 'busy' | 'unreachable'): Action {
  return action(1, async ({ world, pick }) => {
    const name = pick(NAMES);
    world.deployment.hsms[name].condition = condition;
    world.model.situation.begin(`${condition}-hsm`, name);
    return true;
  });
}

export const TOKENS: Actions = {
  'busy-hsm': becoming('busy'),
  'unreachable-hsm': becoming('unreachable'),

  /** Neither HSM shows a key to one member any more. A caller tries there, and then at each other member. */
  'member-loses-key': action(1, async ({ world, host, pick }) => {
    const key = pick(Object.keys(OPERATIONS));
    const objects = host.versions(key).flatMap((version) => version.objects);
    if (objects.length === 0) return false;
    for (const { ckaId } of objects) host.lostObjects.add(ckaId);
    world.model.situation.begin('lost-key', host.name);
    const peers = world.deployment.running.filter((other) => other !== host);
    for (const member of [host, ...peers]) await produce(world, member, OPERATIONS[key]);
    return true;
  }),

  /** Every HSM, including a clone, becomes unreachable. Once the members know that, none may send a caller to another. */
  'both-hsms-down': action(0.6, async ({ world }) => {
    const { situation, verdicts, uses } = world.model;
    const canHearPeers = situation.hasOnly(...HSM_TROUBLES);
    for (const hsm of Object.values(world.deployment.hsms)) {
      hsm.condition = 'unreachable';
      situation.begin('unreachable-hsm', hsm.name);
    }
    await sleep(NOTICE_MS);
    for (const host of world.deployment.running) {
      await produce(world, host, 'sign');
      if (canHearPeers && isSentElsewhere(uses.at(-1))) {
        verdicts.violation('false-answer', `${host.name} sends a caller away, but no member has an HSM`);
      }
    }
    return true;
  }),

  /** An HSM becomes unreachable in the middle of another action. */
  'hsm-drops-out': action(1, async (turn) => {
    const { world, pick } = turn;
    const name = pick(NAMES);
    const delayMs = pick(INTERRUPTION_DELAYS_MS);
    world.model.situation.begin('unreachable-hsm', name);
    const interrupted = pick(INTERRUPTIBLE).run(turn);
    await sleep(delayMs);
    world.deployment.hsms[name].condition = 'unreachable';
    await interrupted;
    return true;
  }),

  /** An HSM returns one wrong signature, and is quarantined until an operator unblocks it. */
  'faulty-hsm': action(0.5, async ({ world, host }) => {
    const { b } = world.deployment.hsms;
    world.model.situation.begin('faulty-hsm');
    b.corruptsNextSignature = true;
    await Promise.all([1, 2, 3, 4].map(() => produce(world, host, 'sign')));
    const wasUsed = !b.corruptsNextSignature;
    b.corruptsNextSignature = false;
    // If no other token can take over, the withheld signature's caller gets INTERNAL, which `hsmDown` must explain.
    if (wasUsed) world.deployment.network.internalErrors.shift();
    for (const item of world.model.holdings.of(KEYS.code).slice(-4)) await read(world, host, item);
    return wasUsed;
  }),

  drain: action(1, ({ world, host }) => world.change(host, 'tokens drain b')),
  undrain: action(2, async ({ world, host }) => {
    if (world.model.restrictions.stateOf('drain b') === 'lifted') return false;
    return await world.change(host, 'tokens undrain b');
  }),

  /** An operator declares a PIN change, or corrects one to a date that is too long ago. Every member must learn of it. */
  'declare-pin-change': action(0.4, async ({ world, host, pick }) => {
    const { situation, verdicts } = world.model;
    const line = `tokens declare-pin-change a --date ${pick(['1h', '30d', '400d'])} --reason simulated`;
    const { code, answer } = await world.command(host, line);
    if (code !== 0 || !situation.isHealthy) return code === 0;
    await sleep(2 * NOTICE_MS);
    for (const member of world.deployment.running) {
      const listed = await world.command(member, 'tokens list');
      const since = listed.answer?.find(({ name }) => name === 'a')?.pinSince;
      if (since !== undefined && since !== answer[0].pinSince) {
        verdicts.violation(
          'false-answer',
          `${member.name} dates the PIN ${since}, not as declared at ${host.name}`,
        );
      }
    }
    return true;
  }),

  /** Logins are held while somebody works with the vendor's tools, who leaves the PIN as it was. */
  'hold-logins': action(0.5, async ({ world, host }) => {
    if (!world.model.situation.isHealthy) return false;
    return (
      (await world.change(host, 'tokens hold a')) && (await world.change(host, 'tokens release a --use pin'))
    );
  }),
};

export const REPLACEMENTS: Actions = {
  ...EXTRA_HSMS,

  /** The second HSM fails permanently. Its successor is empty, or restored from the vendor's backup. */
  'replace-hsm': action(0.6, async ({ world, pick }) => {
    const { a, b, ...clones } = world.deployment.hsms;
    for (const clone of Object.values(clones)) clone.isStandIn = true;
    const old = b.device;
    const isRedundant = old.objects.every((id) => a.device.objects.includes(id));
    b.replace();
    if (!isRedundant || pick([true, false])) b.device.restore(old);
    else b.formerDevices.push(old);
    world.model.situation.begin('replaced-hsm');
    await sleep(SETTLE_MS);
    return true;
  }),

  'accept-hsm': action(0.6, async ({ world, host }) => {
    if (!world.model.situation.has('replaced-hsm')) return false;
    await world.pass(MINUTE);
    return await world.change(host, `tokens accept b=${world.deployment.hsms.b.device.info.serial}`);
  }),
};
