/** Finds a person whom the reviewed policy no longer links, in the policies before it. */

import type { AccessModel } from '../../../../../policy/review/access-model.ts';
import type { Person } from '../../../../../policy/review/people.ts';
import type { OpenHistory } from '../../../investigation/query/open-history.ts';
import { PastPolicies } from '../../../reports/access-history/past-policies.ts';
import { AccessTimeline } from '../../../reports/access-history/timeline.ts';
import { storedPolicy } from '../../../reports/stored-policy.ts';
import { isDenial } from '../../../shared/denied-request.ts';

interface FormerApprover {
  /** Has the names of the last policy that listed the approver, except those that are now somebody else's. */
  readonly person: Person;
  /** When that policy was replaced. Empty if it is still active, and another is being reviewed. */
  readonly until: string;
}

/** Each policy that is read adds an audit entry. */
const MAX_POLICIES = 100;

export async function formerApprover(
  model: AccessModel,
  asked: string,
  opened: OpenHistory,
): Promise<FormerApprover | undefined> {
  const policies = new PastPolicies((hash) => storedPolicy(opened.brokers, hash));
  for (const { policy, until = '' } of await earlierPolicies(model, opened)) {
    const person = (await policies.people(policy))?.find(asked);
    if (person?.approver === undefined || !isPersonal(person, asked)) continue;
    // The approver is still there, and has only given up this name.
    if (model.policy.approvers.has(person.approver)) return undefined;
    return { person: model.people.withoutTakenNames(person), until };
  }
  return undefined;
}

/** Newest first. */
async function earlierPolicies({ now }: AccessModel, { history }: OpenHistory) {
  try {
    const { found } = await history.ask((_log, logs) => AccessTimeline.read(logs), {
      about: 'selected-brokers',
    });
    return found
      .policiesIn({ until: new Date(now).toISOString() })
      .slice(-MAX_POLICIES)
      .reverse();
  } catch (error) {
    if (isDenial(error)) return [];
    throw error;
  }
}

/** A workload that somebody once listed under `alsoRequestsAs` does not stand for that person any more. */
function isPersonal({ ownIds, loginIds }: Person, asked: string): boolean {
  return !asked.startsWith('spiffe://') || ownIds.includes(asked) || loginIds.includes(asked);
}
