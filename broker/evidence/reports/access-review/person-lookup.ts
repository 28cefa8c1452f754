/** Finds a person by any name, also one who has left, for `audit access-review --person` and the console. */

import type { AccessModel } from '../../../../policy/review/access-model.ts';
import type { Person } from '../../../../policy/review/people.ts';
import { accessOfPerson, withKeys } from '../../../../policy/review/person-access.ts';
import { nearestNames } from '../../../common/text/nearest-names.ts';
import {
  type AskedName,
  type UnknownName,
  unknownNames,
  unknownNamesJson,
} from '../../query/unknown-names.ts';
import { hasActed } from '../has-acted.ts';
import { type FormerApprover, formerApprover, type PersonSources } from './former-approver.ts';
import type { PersonReview } from './person-access.ts';

export interface Lookup {
  /** The name as it was given. */
  readonly asked: string;
  /** The approvers who have it under `alsoRequestsAs` or `alsoActsAs`. */
  readonly listedBy: readonly string[];
  /** Set for a former approver, whose names are those of the last policy that had the approver. */
  readonly approverUntil?: string;
  /** Set if the approver got another id. The review is then that of the new id. */
  readonly renamedAt?: string;
  /** The approvers who now have a former approver's own SPIFFE IDs. */
  readonly idsTakenBy?: readonly string[];
  /** False if at most a wildcard of the policy matches it, and it is no former approver's. */
  readonly isNamed: boolean;
  /** True if the policy does not name it, and no audit entry that was read has it as the caller. */
  readonly mayBeMistyped: boolean;
  /** Names in the policy that are spelled alike, if it lacks this one. They are not linked to it. */
  readonly similarNames: readonly string[];
  readonly unknownNames?: readonly UnknownName[];
}

/** `person` is null if the name finds nobody, and nothing was searched. */
export type PersonAnswer = Lookup & (PersonReview | { readonly person: null });

/** The model may be that of a past date. */
export async function lookUpPerson(
  model: AccessModel,
  asked: string,
  opened: PersonSources,
): Promise<PersonAnswer> {
  const { people } = model;
  const present = people.find(asked);
  const isNamed = people.isNamed(asked);
  const listedBy = people.listing(asked).map(({ name }) => name);
  const unknown = isNamed ? [] : await unknownOf(opened, asked, present);
  const mayHaveLeft = present?.approver === undefined && listedBy.length + unknown.length === 0;
  const former = mayHaveLeft ? await formerApprover(model, asked, opened) : undefined;
  const person = former?.person ?? present;
  const isKnown = isNamed || former !== undefined;
  const lookup: Lookup = {
    asked,
    listedBy,
    isNamed: isKnown,
    mayBeMistyped: !isKnown && !(await isInLog(opened, person)),
    ...(former && aboutFormer(former)),
    similarNames: isKnown ? [] : similarNames(asked, [...people.names()]),
    ...unknownNamesJson(unknown),
  };
  if (person === undefined) return { ...lookup, person: null };
  const access = accessOfPerson(model, person);
  return { ...lookup, ...access, rules: access.rules.map((rule) => withKeys(model, rule)) };
}

function aboutFormer({ person: _person, ...history }: FormerApprover): Partial<Lookup> {
  return history;
}

async function isInLog({ history }: PersonSources, person: Person | undefined): Promise<boolean> {
  if (person === undefined) return false;
  const { found } = await history.ask((log) => hasActed(log, person), { about: 'selected-brokers' });
  return found;
}

/** Also offers the names with the same last segment, such as an administrator's ID for `alice`. */
function similarNames(asked: string, names: readonly string[]): string[] {
  const ending = (name: string): string => name.slice(name.lastIndexOf('/') + 1).toLowerCase();
  const alike = names.filter((name) => ending(name) === ending(asked));
  return [...new Set([...alike, ...nearestNames(asked, names)])].slice(0, 3);
}

/** A login is known if any of its IDs is. */
async function unknownOf(opened: PersonSources, asked: string, person?: Person): Promise<UnknownName[]> {
  // An account such as `github:actor_id=7` is no approver's id, and only the earlier policies can have it.
  if (asked.includes('=')) return [];
  const names: AskedName[] = person?.ownIds.map((name) => ({ kind: 'workload', name })) ?? [
    asked.startsWith('spiffe://')
      ? { kind: 'workload', name: asked }
      : { kind: 'approver', name: asked.replace(/^approver\//, '') },
  ];
  const unknown = await unknownNames(opened, names);
  return unknown.length === names.length ? unknown.slice(0, 1) : [];
}
