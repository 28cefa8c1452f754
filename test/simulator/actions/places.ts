/** A workload that is tied to two zones, and a thief who uses its credential and its request IDs somewhere else. */

import { randomBytes } from 'node:crypto';
import type { Host } from '../deployment/host.ts';
import { ADDRESSES, idOf } from '../deployment/policy.ts';
import { sleep } from '../deployment/virtual-time.ts';
import { KEYS } from '../model/terms.ts';
import { type Request, SETTLE_MS, type World } from '../world.ts';
import { type Actions, action } from './action.ts';

/** However often the thief has tried, the broker that denied it must have one open finding, which froze nothing. */
export async function checkReported(world: World, host: Host, workload: string): Promise<void> {
  const { situation, verdicts } = world.model;
  if (!situation.isHealthy) return;
  await sleep(SETTLE_MS);
  const { response } = await world.deployment.network.call(host, 'operator', 'Audit.ListFindings', {
    workload: idOf(workload),
  });
  if (response === undefined) return;
  const found = response.findings.filter(({ signal }) => signal === 'wrong-network');
  if (found.length === 1 && !found[0].frozen) return;
  verdicts.violation('false-answer', `${host.name} has ${found.length} findings for one wrong network`);
}

export const PLACES: Actions = {
  'copy-elsewhere': action(1, async ({ world, host, pick }) => {
    const fields = { algorithm: 'ES256', message: randomBytes(8), requestId: randomBytes(16) };
    const own: Request = { workload: 'branch', operation: 'sign', key: KEYS.code, fields };
    const stolen: Request = { ...own, from: ADDRESSES.thief, deserves: ['POLICY_DENIED'] };
    const forged: Request = {
      ...stolen,
      fields: { ...fields, message: randomBytes(8) },
      deserves: ['POLICY_DENIED', 'REQUEST_INVALID'],
    };
    // The thief's try follows the owner's, joins it, or takes its ID first for other content.
    const atOnce = pick([[own], [own, stolen], [forged, own]]);
    await world.requestAtOnce(atOnce.map((request) => [host, request]));
    for (const member of world.deployment.running) {
      const { refusal } = await world.request(member, stolen);
      if (refusal?.reason === 'POLICY_DENIED') await checkReported(world, member, 'branch');
    }
    const retry = await world.request(host, { ...own, from: ADDRESSES.otherZone });
    return retry.response !== undefined;
  }),
};
