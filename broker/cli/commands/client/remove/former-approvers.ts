/** Recovers the names of removed approvers, so that a repeated `client remove` still finds the whole person. */

import { People, type Person } from '../../../../../policy/review/people.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { LastmileError } from '../../../../client/transport/errors.ts';
import { type CurrentAccess, loadWith } from './current-access.ts';

const MAX_ACTIVATIONS = 1000;

/**
 * Only a listed approver can be frozen, so the policy that was active at the freeze has the entry.
 * @param names the approver IDs and SPIFFE IDs that the command may be about
 */
export async function formerApprovers(access: CurrentAccess, names: readonly string[]): Promise<Person[]> {
  const { instance, compiled, freezes, frozen } = access;
  const gone = freezes.filter(({ kind, subject }) => kind === 'approver' && !compiled.approvers.has(subject));
  const hasFrozenId = names.some((name) => frozen.has('workload', name));
  const wanted = gone.filter(({ subject }) => hasFrozenId || names.includes(subject));
  if (wanted.length === 0) return [];

  const { activations } = await instance.client.admin('ListPolicies', { limit: MAX_ACTIVATIONS });
  // The activation before the freeze may be older than the audit log, so ask the next one what it replaced.
  const activeAt = (time: string): string | undefined =>
    activations.findLast(({ at, before }) => before !== '' && Date.parse(at) >= Date.parse(time))?.before;
  const people: Person[] = [];
  for (const [policyHash, frozenThen] of Map.groupBy(wanted, ({ since }) => activeAt(since))) {
    const content = policyHash && (await storedPolicy(instance.client, policyHash));
    if (!content) continue;
    // Loading a large policy takes seconds. A login's IDs differ in all but their last segment.
    if (!names.some((name) => content.includes(name.slice(name.lastIndexOf('/') + 1)))) continue;
    const { approvers } = new People(loadWith(instance, content, []));
    people.push(...approvers.filter(({ name }) => frozenThen.some(({ subject }) => subject === name)));
  }
  const present = new People(access.active);
  return people.map((person) => present.withoutTakenNames(person));
}

async function storedPolicy(client: ControlClient, policyHash: string): Promise<Buffer | undefined> {
  try {
    return (await client.admin('GetPolicy', { policyHash })).content;
  } catch (error) {
    if (error instanceof LastmileError && error.reason === 'REQUEST_INVALID') return undefined;
    throw error;
  }
}
