/** Finds a person whom the reviewed policy no longer links, in the policies before it. */

import type { AccessModel } from '../../../../policy/review/access-model.ts';
import { approverSubject, type People, type Person } from '../../../../policy/review/people.ts';
import type { History } from '../../../audit/history/history.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { isDenial } from '../../shared/denied-request.ts';
import { PastPolicies } from '../access-history/past-policies.ts';
import { AccessTimeline } from '../access-history/timeline.ts';
import { storedPolicy } from '../stored-policy.ts';
import { holdersOfEntries } from './approver-holders.ts';

export interface PersonSources {
  readonly history: History;
  readonly brokers: readonly { readonly client: Pick<ControlClient, 'audit'> }[];
}

export interface FormerApprover {
  /** Has the names of the last policy that listed the approver, except those that are now somebody else's. */
  readonly person: Person;
  /** When that policy was replaced. Empty if it is still active, and another is being reviewed. Absent if they stayed. */
  readonly approverUntil?: string;
  /** When the approver got another id. If they stayed, `person` has today's names. */
  readonly renamedAt?: string;
  /** The approvers who now have one of the person's own SPIFFE IDs. */
  readonly idsTakenBy?: readonly string[];
}

/** An entry of `approvers`, and when its last policy was replaced. */
interface DatedEntry {
  readonly person: Person;
  readonly until: string | undefined;
}

/** Newest first. The reviewed policy has no end. */
type EndsOfPolicies = ReadonlyMap<People, string | undefined>;

/** Each policy that is read adds an audit entry. */
const MAX_POLICIES = 100;

export async function formerApprover(
  model: AccessModel,
  asked: string,
  opened: PersonSources,
): Promise<FormerApprover | undefined> {
  const policies = new PastPolicies((hash) => storedPolicy(opened.brokers, hash));
  const ends = new Map<People, string | undefined>([[model.people, undefined]]);
  for (const { policy, until = '' } of await earlierPolicies(model, opened)) {
    const earlier = await policies.people(policy);
    if (earlier === undefined) continue;
    ends.getOrInsert(earlier, until);
    const person = earlier.find(asked);
    if (person?.approver === undefined || !isPersonal(person, asked)) continue;
    return followed({ person, until }, asked, ends, model.people);
  }
  return undefined;
}

/** Says what became of the approver whose last entry with the name `asked` is `found`. */
function followed(
  found: DatedEntry & { readonly until: string },
  asked: string,
  ends: EndsOfPolicies,
  present: People,
): FormerApprover | undefined {
  const { person, until } = latestEntry(found, ends);
  const now = until === undefined ? { person } : { ...departed(person, present), approverUntil: until };
  if (person === found.person) return now;
  const isAskedById = asked === found.person.name || asked === approverSubject(found.person.name);
  // Otherwise the approver has only given up this name.
  return isAskedById ? { ...now, renamedAt: found.until } : undefined;
}

/** Compares people as `audit query --person` does, so an id can change, or pass to somebody else. */
function latestEntry(found: DatedEntry, ends: EndsOfPolicies): DatedEntry {
  const { entries = [] } = holdersOfEntries([...ends.keys()]).get(found.person) ?? {};
  for (const [{ approvers }, until] of ends) {
    if (approvers.includes(found.person)) break;
    const person = approvers.find((entry) => entries.includes(entry));
    if (person !== undefined) return { person, until };
  }
  return found;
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
async function earlierPolicies({ now }: AccessModel, { history }: PersonSources) {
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
