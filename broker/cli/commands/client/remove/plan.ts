/** Plans a removal, and changes nothing. */

import { quorumsOf } from '../../../../../policy/decide/rule-quorum.ts';
import type { Freeze } from '../../../../../policy/review/frozen.ts';
import { YamlEditError } from '../../../../../policy/source/edit.ts';
import { CliError } from '../../../../common/errors/cli-error.ts';
import { requireValidEdit } from '../../../input/policy-file.ts';
import type { Instance, PolicyChange } from '../../workload/instance.ts';
import { administrationOf, planAdministrators } from './administrators.ts';
import { loadWith, readCurrentAccess } from './current-access.ts';
import { findDepartingPerson, isServed } from './departing-person.ts';
import type { RemoveFlags } from './flags.ts';
import { type Leftover, leftoversOf } from './leftovers.ts';
import { type Membership, membershipsOf, planWithout } from './memberships.ts';
import { type Obstacle, obstaclesTo, type Removal } from './obstacles.ts';
import { askOtherMembers, type OtherMembers } from './other-members.ts';

interface Edits {
  readonly policyChange?: PolicyChange | undefined;
  readonly editConfig?: (() => Promise<void>) | undefined;
  /** Unless this is empty, the plan has no edits. */
  readonly obstacles: readonly Obstacle[];
}

export interface RemovalPlan extends Removal, Edits {
  readonly targets: readonly Freeze[];
  readonly memberships: readonly Membership[];
  readonly members: OtherMembers;
  readonly voidsApprovalsOf: readonly string[];
  readonly left: readonly Leftover[];
}

/** @throws CliError if a name is unknown or ambiguous */
export async function planRemoval(
  instance: Instance,
  name: string,
  flags: RemoveFlags,
): Promise<RemovalPlan> {
  const access = await readCurrentAccess(instance);
  const person = await findDepartingPerson(access, name, flags.also ?? []);
  const members = await askOtherMembers(instance, flags);
  const memberships = membershipsOf(instance, person);
  const administration = administrationOf(instance, person, members);
  const removal = { ...access, person, administration, changesPolicy: memberships.length > 0 };
  const obstacles = obstaclesTo(removal);
  const edits = obstacles.length > 0 ? { obstacles } : await planEdits(removal, memberships);
  const groups = memberships.filter(({ kind }) => kind === 'group').map(({ id }) => id);
  const voidsApprovalsOf = quorumsOf(access.active)
    .filter(({ quorum }) => quorum.groups.some((group) => groups.includes(group)))
    .map(({ rule }) => rule);
  const left = leftoversOf(removal, memberships, members);
  return { ...removal, ...edits, targets: targetsOf(removal), memberships, members, voidsApprovalsOf, left };
}

/** The broker freezes only an approver of its active policy, and only IDs of its own trust domains. */
function targetsOf({ instance, person, compiled, frozen }: Removal): Freeze[] {
  const approvers = person.approverIds.filter(
    (id) => compiled.approvers.has(id) || frozen.has('approver', id),
  );
  return [
    ...approvers.map((subject) => ({ kind: 'approver', subject })),
    ...person.spiffeIds
      .filter((id) => isServed(instance, id))
      .map((subject) => ({ kind: 'workload', subject })),
  ];
}

async function planEdits(removal: Removal, memberships: readonly Membership[]): Promise<Edits> {
  const { instance, administration } = removal;
  try {
    const policyChange = await planWithout(instance, memberships);
    // Without this administrator, every other requester may need their own vote. The broker refuses such a reload.
    if (administration.listed.length > 0) {
      const policies = new Set([instance.activePolicy, policyChange?.content ?? instance.activePolicy]);
      for (const policy of policies) requireValidEdit(loadWith(instance, policy, administration.remaining));
    }
    return { policyChange, editConfig: await planAdministrators(instance, administration), obstacles: [] };
  } catch (error) {
    if (!(error instanceof CliError || error instanceof YamlEditError)) throw error;
    const advice = error instanceof CliError ? error.adviceLines : [];
    const steps = advice.length > 0 ? advice : ['correct that in the policy, and activate it'];
    return { obstacles: [{ kind: 'files', problem: error.message, steps }] };
  }
}
