/** Services that verify JWTs themselves, or sign them with a pinned version. */

import { sleep } from '../deployment/virtual-time.ts';
import { checkKeySet } from '../model/key-sets.ts';
import { KEYS } from '../model/terms.ts';
import { type Actions, action } from './action.ts';
import { signJwt } from './data.ts';

const KEY_SET = { key: KEYS.jwt, withPrevious: true, withNext: true };

export const JWTS: Actions = {
  'verify-locally': action(3, async ({ world, host }) => {
    const request = { ...KEY_SET, passive: true };
    const { response } = await world.deployment.network.call(host, 'app', 'KeyUse.GetPublicKey', request);
    if (response === undefined) return false;
    const kids = JSON.parse(response.keySet).keys.map(({ kid }) => kid);
    checkKeySet(world.model, host.name, kids, world.branchedAt);
    return true;
  }),

  /** A service signs with the version that it started with, for longer than a rotation's `--keep`. */
  'sign-through-rotation': action(1, async ({ world, host }) => {
    const inUse = (await world.versions(host, KEYS.jwt)).findLast(({ state }) => state === 'active');
    if (inUse === undefined || !world.model.situation.isHealthy) return false;
    if (!(await world.change(host, `keys rotate ${KEYS.jwt} --overlap 0 --keep 10s`))) return false;
    await world.deployment.network.call(host, 'app', 'KeyUse.GetPublicKey', KEY_SET);
    for (let round = 0; round < 3; round++) {
      if (!(await signJwt(world, host, inUse.version))) return false;
      await sleep(7000);
    }
    return true;
  }),
};
