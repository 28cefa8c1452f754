/** Upgrades the broker with the operator's CLI command. */

import { upgrade } from '../../fakes/instance/builds.ts';
import type { RunningInstance } from '../../fakes/instance/instance.ts';

export async function upgradeBroker(instance: RunningInstance): Promise<void> {
  const { code, err } = await upgrade(instance);
  if (code !== 0) throw new Error(`the broker was not upgraded: ${err}`);
}
