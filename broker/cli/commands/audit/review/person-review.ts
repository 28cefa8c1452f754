/** Implements `lastmile audit access-review --person`, which shows all the powers of one person. */

import { InvalidArgumentError } from 'commander';
import type { AccessModel } from '../../../../../policy/review/access-model.ts';
import type { Person } from '../../../../../policy/review/people.ts';
import { accessOfPerson, withKeys } from '../../../../../policy/review/person-access.ts';
import { advice, suggest, type Text } from '../../../../common/advice.ts';
import { lastmileLine } from '../../../../common/command-hint.ts';
import { nearestNames } from '../../../../common/text/nearest-names.ts';
import { formatTime } from '../../../document/format.ts';
import { clientOf, type OpenHistory } from '../../../investigation/query/open-history.ts';
import { type Access, modelOf, reviewedPolicy } from '../../../investigation/query/reviewed-policy.ts';
import {
  type AskedName,
  type UnknownName,
  unknownNames,
  unknownNamesJson,
  unknownNameText,
} from '../../../investigation/query/unknown-names.ts';
import { hasActed } from '../../../reports/has-acted.ts';
import { type PersonReview, personConclusion, personLists } from '../../../reports/person-access.ts';
import type { CliContext } from '../../../shared/context.ts';
import { list, paragraph } from '../../../shared/layout.ts';
import { screenText, someOf } from '../../../shared/screen.ts';
import { type FormerApprover, formerApprover } from './former-approver.ts';

interface Asked {
  readonly person: string;
  readonly policy?: string | undefined;
}

interface Lookup {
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
type PersonAnswer = Lookup & (PersonReview | { readonly person: null });

/** Leaves room for the command and the next prompt. */
const SCREEN_LINES = 38;
const LEAD = 'Conclusion: ';

export function onePerson(text: string): string {
  if (text.trim() !== '') return text;
  throw new InvalidArgumentError("Give an approver's id or a SPIFFE ID.");
}

export async function reviewPerson(
  context: CliContext,
  { person, policy }: Asked,
  opened: OpenHistory,
  past?: Access,
) {
  const access = past ?? (await clientOf(opened).audit('GetAccess', {}));
  const { loaded, hash } = await reviewedPolicy(context, policy, access);
  return { policy: hash, now: access.now, ...(await personIn(modelOf(loaded, access), person, opened)) };
}

/** The model may be that of a past date. */
async function personIn(model: AccessModel, asked: string, opened: OpenHistory): Promise<PersonAnswer> {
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

async function isInLog({ history }: OpenHistory, person: Person | undefined): Promise<boolean> {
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
async function unknownOf(opened: OpenHistory, asked: string, person?: Person): Promise<UnknownName[]> {
  const names: AskedName[] = person?.ownIds.map((name) => ({ kind: 'workload', name })) ?? [
    asked.startsWith('spiffe://')
      ? { kind: 'workload', name: asked }
      : { kind: 'approver', name: asked.replace(/^approver\//, '') },
  ];
  const unknown = await unknownNames(opened, names);
  return unknown.length === names.length ? unknown.slice(0, 1) : [];
}

export function personText(answer: PersonAnswer): string {
  const head = conclusionOf(answer).map((text, i) =>
    paragraph((i === 0 ? LEAD : '').padEnd(LEAD.length), text),
  );
  const lists = listsOf(answer, Number.POSITIVE_INFINITY).map(({ title, items }) => list(title, items));
  return [head.join(''), ...lists].join('\n');
}

/** Returns the whole review if it fits on one screen. */
export function personScreen(answer: PersonAnswer): string {
  const whole = personText(answer);
  if (whole.trimEnd().split('\n').length <= SCREEN_LINES) return whole;
  return screenText({ conclusion: conclusionOf(answer), lists: listsOf(answer, 3), details: 'every item' });
}

function listsOf(answer: PersonAnswer, most: number) {
  if (answer.person === null || isEmptyUnknown(answer)) return [];
  return personLists(answer, most).map(({ title, items }) => ({ title: `${title}:`, items }));
}

function conclusionOf(answer: PersonAnswer): Text[] {
  const { asked, listedBy } = answer;
  const doubts = doubtsOf(answer);
  if (answer.person === null) return [nobodyText(answer), ...doubts];
  if (isEmptyUnknown(answer)) return doubts;
  const conclusion = [...personConclusion(answer), ...formerText(answer)];
  if (listedBy.length > 1) {
    return [
      ...conclusion,
      advice`Several approvers list this ID under alsoRequestsAs: ${someOf(listedBy)}. ${eachText(listedBy)}`,
    ];
  }
  if (listedBy.length === 0) return [...doubts, ...conclusion];
  const field = asked.startsWith('spiffe://') ? 'alsoRequestsAs' : 'alsoActsAs';
  return [
    ...conclusion,
    `${asked} finds this person through ${field}. It may not have all these powers itself.`,
  ];
}

function formerText(answer: Lookup & PersonReview): Text[] {
  const { asked, person, approverUntil, renamedAt, idsTakenBy = [] } = answer;
  const renamed = renamedAt === undefined ? [] : [`${person} was called ${asked} ${untilText(renamedAt)}.`];
  if (approverUntil === undefined) return renamed;
  const former = `${person} was an approver ${untilText(approverUntil)}. The names are those of that policy.`;
  if (idsTakenBy.length === 0) return [...renamed, former];
  return [
    ...renamed,
    former,
    advice`This policy gives the SPIFFE ID of ${person} to ${someOf(idsTakenBy)}, who may be the same person. ${eachText(idsTakenBy)}`,
  ];
}

function untilText(time: string): string {
  return time === '' ? 'in the active policy' : `until ${formatTime(time, 'second')}`;
}

/** True if the answer would be an all-clear for a name that is probably mistyped. */
function isEmptyUnknown({ roles, rules, unknownNames: unknown = [] }: Lookup & PersonReview): boolean {
  return unknown.length > 0 && roles.length + rules.length === 0;
}

function nobodyText({ asked, listedBy }: Lookup): Text {
  if (listedBy.length > 0) {
    return advice`Several approvers list ${asked}: ${someOf(listedBy)}. ${eachText(listedBy)}`;
  }
  if (asked.startsWith('spiffe://')) {
    return `${asked} is not the SPIFFE ID of one person, so nothing was searched.`;
  }
  return `The policy has no approver named ${asked}, so nothing was searched. Give one of the person's SPIFFE IDs.`;
}

function eachText([first = '']: readonly string[]): Text {
  return advice`Their powers are not included. Review each, as in ${suggest(lastmileLine`audit access-review --person ${first}`)}.`;
}

function mayBeFormerApprover({ asked, listedBy }: Lookup): boolean {
  return listedBy.length === 0 && !asked.startsWith('spiffe://');
}

/** The log may be too incomplete to show that a name is unknown, so the policy's verdict is given in any case. */
function doubtsOf(answer: PersonAnswer): string[] {
  const { asked, person, mayBeMistyped, similarNames, unknownNames: unknown = [] } = answer;
  const doubts = unknown.map(unknownNameText);
  if (mayBeMistyped && person !== null && unknown.length === 0) {
    doubts.push(
      'at' in answer
        ? `The policy of that time did not name ${asked}.`
        : `The policy does not name ${asked}: check its spelling, or add --at for someone who has left.`,
    );
  }
  if (person === null && unknown.length === 0 && mayBeFormerApprover(answer)) {
    doubts.push('If they were an approver before a restore, add the log of that time with --also.');
  }
  const others = similarNames.filter((name) => !unknown.some(({ nearest }) => nearest.includes(name)));
  if (others.length > 0) doubts.push(`Spelled alike, but not linked to it: ${others.join(', ')}.`);
  return doubts;
}
