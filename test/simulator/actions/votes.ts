/** Approvers who vote from the command line. */

import { APPROVERS } from '../deployment/policy.ts';
import type { CommandResult } from '../model/outcome.ts';
import type { Turn } from './action.ts';
import { MANIFEST } from './metered.ts';

/** Returns true if the broker accepted a vote. */
export async function vote(
  { world, host }: Omit<Turn, 'pick'>,
  id: string,
  people: readonly string[],
): Promise<boolean> {
  let votes = 0;
  for (const person of people) {
    const { code } = await approve({ world, host }, id, person);
    if (code === 0) votes++;
  }
  return votes > 0;
}

/** Everyone approves, unless the broker says that it is too late to. Then the request is rejected. */
export async function decide({ world, host }: Omit<Turn, 'pick'>, id: string): Promise<void> {
  for (const person of Object.keys(APPROVERS)) {
    const { printed } = await approve({ world, host }, id, person);
    if (!printed.includes('it is too late to vote')) continue;
    if (await world.change(host, `approvals reject ${id}`, person)) return;
  }
}

async function approve(
  { world, host }: Omit<Turn, 'pick'>,
  id: string,
  person: string,
): Promise<CommandResult> {
  const file = world.deployment.write(
    'approver.jwk',
    JSON.stringify(APPROVERS[person].privateKey.export({ format: 'jwk' })),
  );
  const line = `approvals approve ${id} --jws-key ${file} --yes`;
  const result = await world.command(host, line, person);
  if (!result.printed.includes('a list of digests')) return result;
  return await world.command(
    host,
    `${line} --attachment ${world.deployment.write('own.sums', MANIFEST)}`,
    person,
  );
}
