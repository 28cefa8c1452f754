/** Approvers who vote from the command line. */

import { APPROVERS } from '../deployment/policy.ts';
import type { Turn } from './action.ts';

/** Returns true if the broker accepted a vote. */
export async function vote(
  { world, host }: Omit<Turn, 'pick'>,
  id: string,
  people: readonly string[],
): Promise<boolean> {
  let votes = 0;
  for (const person of people) {
    const file = world.deployment.write(
      'approver.jwk',
      JSON.stringify(APPROVERS[person].privateKey.export({ format: 'jwk' })),
    );
    const { code } = await world.command(host, `approvals approve ${id} --jws-key ${file} --yes`, person);
    if (code === 0) votes++;
  }
  return votes > 0;
}
