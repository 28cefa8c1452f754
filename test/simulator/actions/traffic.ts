/** A busy moment, which gives the next accident much to lose. */

import { idOf } from '../deployment/policy.ts';
import { KEYS } from '../model/terms.ts';
import { ACCESS } from './access.ts';
import { type Actions, action } from './action.ts';
import { produce, SIGNING, signJwt } from './data.ts';
import { ROTATED_KEYS } from './keys.ts';
import { QUOTAS } from './quotas.ts';
import { liftRestrictions } from './repair.ts';
import { BUDGETS, race, signing } from './spending.ts';

export const TRAFFIC: Actions = {
  /** Each broker gets a different part of the work, so that some uses are in only one log. */
  'use-everywhere': action(1, async ({ world, host, pick }) => {
    const { running } = world.deployment;
    if (running.length === 0) return false;
    await signJwt(world, host);
    const operations = ['sign', 'sign', 'mac', 'encrypt', 'encrypt'];
    const results = await Promise.all(
      operations.map((operation) => produce(world, pick(running), operation)),
    );
    return results.includes(true);
  }),

  'spend-everything': action(1, async (turn) => {
    for (const workload of ['nightly', 'trial', 'quarterly', 'burst']) await race(turn, 1, signing(workload));
    const others = [BUDGETS['spend-guarded'], BUDGETS['claim-key'], QUOTAS['spend-sequence'], QUOTAS.guess];
    for (const { run } of others) await run(turn);
    return true;
  }),

  /** A program repeats a denied request. */
  flood: action(0.5, async (turn) => !(await race(turn, 12, signing('stranger')))),

  /** Imposes restrictions of many kinds, none of which hides the loss of another. */
  'restrict-everything': action(0.5, async (turn) => {
    const { world, host, pick } = turn;
    const active = (key: string) => host.versions(key).find(({ state }) => state === 'active')?.version ?? 1;
    const lines = [
      `freeze ${pick(['rule contractor', `workload ${idOf('contractor')}`])}`,
      `freeze key ${KEYS.shop}`,
    ];
    for (const key of [KEYS.mac, KEYS.jwt])
      lines.push(`keys ${pick(['suspend', 'compromise'])} ${key}@${active(key)}`);
    if (active(KEYS.data) > 1) lines.push(`keys min-decrypt-version ${KEYS.data}@${active(KEYS.data)}`);
    // Each command may wait seconds for a silent member.
    const results = await Promise.all(lines.map((line) => world.change(host, line)));
    if (await SIGNING['issue-certificate'].run(turn)) await ACCESS.revoke.run(turn);
    return results.includes(true);
  }),

  /** Lifts what can be lifted, and cancels every destruction. */
  'relax-everything': action(0.5, async ({ world, host }) => {
    await liftRestrictions(world, host);
    for (const { name, version, state } of ROTATED_KEYS.flatMap((key) => host.versions(key))) {
      if (state === 'destroy-scheduled') await world.change(host, `keys resume ${name}@${version}`);
    }
    return true;
  }),
};
