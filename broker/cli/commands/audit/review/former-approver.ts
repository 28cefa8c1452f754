/** Finds a person whom the reviewed policy no longer links, in the policies before it. */

import type { AccessModel } from '../../../../../policy/review/access-model.ts';
import { approverSubject, type People, type Person } from '../../../../../policy/review/people.ts';
import type { OpenHistory } from '../../../investigation/query/open-history.ts';
import { PastPolicies } from '../../../reports/access-history/past-policies.ts';
import { AccessTimeline } from '../../../reports/access-history/timeline.ts';
import { storedPolicy } from '../../../reports/stored-policy.ts';
import { isDenial } from '../../../shared/denied-request.ts';
import { holdersOfEntries } from '../query/person/holders.ts';

export interface FormerApprover {
  /** Has the names of the last policy that listed the approver, except those that are now somebody else's. */
  readonly person: Person;
  /** When that policy was replaced. Empty if it is still active, and another is being reviewed. */
  readonly until: string;
  /** True if the approver only got another id. `person` then has today's names. */
  readonly isRenamed: boolean;
  /** The approvers who now have one of the person's own SPIFFE IDs. */
  readonly idsTakenBy: readonly string[];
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
    const earlier = await policies.people(policy);
    const person = earlier?.find(asked);
    if (earlier === undefined || person?.approver === undefined || !isPersonal(person, asked)) continue;
    const present = presentEntryOf(person, earlier, model.people);
    if (present === undefined) return { ...departed(person, model.people), until, isRenamed: false };
    // The approver is still there, and has only given up this name.
    if (asked !== person.name && asked !== approverSubject(person.name)) return undefined;
    return { person: present, until, isRenamed: true, idsTakenBy: [] };
  }
  return undefined;
}

/** Compares people as `audit query --person` does, so an id can change, or pass to somebody else. */
function presentEntryOf(person: Person, earlier: People, present: People): Person | undefined {
  const { entries = [] } = holdersOfEntries([present, earlier]).get(person) ?? {};
  return entries.find((entry) => present.approvers.includes(entry));
}

function departed(former: Person, present: People): Pick<FormerApprover, 'person' | 'idsTakenBy'> {
  const person = present.withoutTakenNames(former);
  const taken = former.ownIds.filter((id) => !person.ownIds.includes(id));
  const idsTakenBy = [...new Set(taken.flatMap((id) => present.approversWith(id)).map(({ name }) => name))];
  const isIdReused = present.approvers.some(({ name }) => name === former.name);
  if (!isIdReused) return { person, idsTakenBy };
  // The votes and freezes under that id are now somebody else's.
  const [name = former.name] = person.ownIds;
  return { person: { ...person, name, approver: undefined }, idsTakenBy };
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
