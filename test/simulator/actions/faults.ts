/** Lets one of several accidents happen in the middle of a request. */

import { sleep } from '../deployment/virtual-time.ts';
import type { Turn } from './action.ts';

/** A commit takes 2 ms and a call to an HSM 10 ms, so these fall between the steps of one request. */
const DELAYS_MS = [1, 2, 3, 5, 8, 12, 14, 16];

async function crash({ world, host }: Turn): Promise<void> {
  await world.stop(host, 'crashed');
}

function loseHsm({ world, pick }: Turn): void {
  const name = pick(['a', 'b']);
  world.model.situation.begin('unreachable-hsm', name);
  world.deployment.hsms[name].condition = 'unreachable';
}

function loseDatabase({ world, host }: Turn): void {
  world.partition(host);
}

/** A crashed broker runs again afterwards. The other accidents last until a repair. */
export async function interrupt(turn: Turn, send: () => Promise<unknown>): Promise<void> {
  const { world, host, pick } = turn;
  const accidents = world.deployment.isCluster ? [crash, loseHsm, loseDatabase] : [crash, loseHsm];
  const accident = pick(accidents);
  const sent = send();
  await sleep(pick(DELAYS_MS));
  await Promise.all([accident(turn), sent]);
  if (accident === crash) await world.start(host);
}
