/** Makes a cluster's HSM drop out while it creates a key, so that the new object stays on it. */

import { join } from 'node:path';
import { expect } from 'vitest';
import type { ClusterBroker } from '../../fakes/cluster/cluster.ts';
import type { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { edit } from '../../fault/broker/harness.ts';

/** Leaves the instance one token, behind `front`. */
export function useOnlyToken(directory: string, front: FaultyCryptoki): void {
  const config = join(directory, 'lastmile.yaml');
  const environment = JSON.stringify({ SOFTHSM2_CONF: 'softhsm2.conf', ...front.environment });
  edit(config, / {2}- name: b\n( {4}.*\n)+/, '');
  edit(config, /module: \S*libsofthsm2\S*/, `module: ${front.module}`);
  edit(config, /environment: \{ SOFTHSM2_CONF.*/, `environment: ${environment}`);
}

/** The HSM is back when this resolves. */
export async function interruptCreation(broker: ClusterBroker, front: FaultyCryptoki): Promise<void> {
  const firedBefore = front.fired('C_GenerateKey');
  front.stall('C_GenerateKey', 3000);
  const creating = broker.type('keys create interrupted/mac --purpose mac --algorithm HS256');
  await front.shows(() => front.fired('C_GenerateKey') > firedBefore);
  front.unplug('CKR_DEVICE_REMOVED');
  expect((await creating).code).not.toBe(0);
  front.plugIn();
}

export async function leftoverAlarms(broker: ClusterBroker): Promise<string[]> {
  const { alarms } = JSON.parse((await broker.type('status --json')).out);
  return alarms.map(({ id }) => id).filter((id) => /^leftover-|^key-versions-unknown/.test(id));
}
