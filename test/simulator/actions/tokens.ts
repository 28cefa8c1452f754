/** HSM failures, and the operators' token commands. */

import { sleep } from '../deployment/virtual-time.ts';
import { KEYS, MINUTE } from '../model/terms.ts';
import { SETTLE_MS } from '../world.ts';
import { type Action, type Actions, action } from './action.ts';
import { produce, read } from './data.ts';
import { EXTRA_HSMS } from './extra-hsms.ts';
import { INTERRUPTIBLE, INTERRUPTION_DELAYS_MS } from './interruptible.ts';

const NAMES = ['a', 'b'];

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
