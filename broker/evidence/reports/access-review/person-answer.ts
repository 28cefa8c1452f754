/** Words the answer to the lookup of a person, with its doubts about the name. */

import { lastmileLine } from '../../../base/command-hint.ts';
import { advice, suggest, type Text } from '../../../common/advice.ts';
import { formatTime } from '../../document/format.ts';
import { unknownNameText } from '../../query/unknown-names.ts';
import { someOf } from '../../shared/lists.ts';
import { type PersonReview, personConclusion, personLists } from './person-access.ts';
import type { Lookup, PersonAnswer } from './person-lookup.ts';

/** @param most the number of keys or methods in one item */
export function answerLists(answer: PersonAnswer, most: number) {
  if (answer.person === null || isEmptyUnknown(answer)) return [];
  return personLists(answer, most);
}

export function answerConclusion(answer: PersonAnswer): Text[] {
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
