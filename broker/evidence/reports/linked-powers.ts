/** Says which powers of a person an answer about one of their SPIFFE IDs leaves out. */

import type { powersBeyond } from '../../../policy/review/person-access.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { advice, suggest, type Text } from '../../common/advice.ts';
import { someOf } from '../shared/lists.ts';

export type LinkedPerson = ReturnType<typeof powersBeyond>[number];

export function notIncluded(linked: LinkedPerson): Text {
  const command = suggest(lastmileLine`audit access-review --person ${linked.person}`);
  return advice`Not included: ${otherPowersText(linked)}. Run ${command}.`;
}

export function otherPowersText({ person, spiffeId, isOwnId, roles, votes, rules }: LinkedPerson): string {
  const link = isOwnId ? `to whom ${spiffeId} belongs` : `who lists ${spiffeId} under alsoRequestsAs`;
  const powers = [
    votes.length > 0 ? `votes under ${someOf(votes)}` : '',
    roles.length > 0 ? plural('the role', roles) : '',
    rules.length > 0 ? plural('the rule', rules) : '',
  ];
  return `the other powers of ${person}, ${link}: ${powers.filter(Boolean).join('; ')}`;
}

/** Returns, for example, `the roles a, b`. */
export function plural(noun: string, names: readonly string[]): string {
  return `${noun}${new Set(names).size > 1 ? 's' : ''} ${someOf(names)}`;
}
