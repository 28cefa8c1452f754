/** An operator adds, clones and retires a third HSM, as docs/guides/replace-an-hsm.md says. */

import { Hsm } from '../deployment/hsm.ts';
import { sleep } from '../deployment/virtual-time.ts';
import { SETTLE_MS, type World } from '../world.ts';
import { type Actions, action } from './action.ts';

/** Edits lastmile.yaml at each member, and returns false once one refuses it. */
async function reloadAll(world: World): Promise<boolean> {
  for (const host of world.deployment.hosts) {
    host.writeConfiguration();
    if ((await world.command(host, 'config reload')).code !== 0) return false;
  }
  await sleep(SETTLE_MS);
  return true;
}

const thirdHsm = (world: World): Hsm | undefined => Object.values(world.deployment.hsms)[2];

export const EXTRA_HSMS: Actions = {
  'clone-hsm': action(1.5, async ({ world, host, pick }) => {
    if (!world.model.situation.isHealthy || thirdHsm(world) !== undefined) return false;
    const { hsms } = world.deployment;
    // A name that was used before would bring back its drain and its device.
    const clone = new Hsm(world.uniqueName('c'));
    clone.device.restore(pick([hsms.a, hsms.b]).device);
    hsms[clone.name] = clone;
    if (!(await reloadAll(world))) return false;
    const isReadmitted = await world.change(host, `tokens readmit ${clone.name}`);
    await world.change(host, 'keys unknown --dismiss');
    return isReadmitted;
  }),

  'retire-hsm': action(1, async ({ world, host }) => {
    const hsm = thirdHsm(world);
    if (!world.model.situation.isHealthy || hsm === undefined) return false;
    const { hsms } = world.deployment;
    const { answer } = await world.command(host, `tokens move ${hsm.name} --to a --reason simulated`);
    if (answer?.remaining?.length !== 0) return false;
    if (!(await world.change(host, `tokens drain ${hsm.name} --wait`))) return false;
    delete hsms[hsm.name];
    if (!(await reloadAll(world))) {
      hsms[hsm.name] = hsm;
      await reloadAll(world);
      return false;
    }
    // The replacement's missing replicas show only now.
    if (hsm.isStandIn) world.model.situation.begin('replaced-hsm');
    // `status` lists only the configured tokens.
    world.model.restrictions.set(`drain ${hsm.name}`, 'lifted', {
      isCertain: true,
      order: world.model.order,
    });
    return await world.change(host, `keys take-off ${hsm.device.info.serial}`);
  }),
};
