/** Describes the quorums that a policy change weakens: for their voters, for the proposer and for the audit log. */

import { quorumForWeakening, withDistinctVoters } from '../../../policy/decide/rule-quorum.ts';
import type { WeakenedQuorum } from '../../../policy/diff/weakened-quorums.ts';
import { describeBranches } from '../../../policy/rule/describe-quorum.ts';
import { branchesOf } from '../../../policy/rule/seats.ts';
import type { ChangeRequirement } from '../../approvals/governed-change.ts';
import type { Weakening } from '../../state/tables/activation-rows.ts';

/** The most rules that a request, a response or an entry names. Adding one voter can weaken thousands. */
const MAX_NAMED = 64;

/** Returns undefined if no quorum is weakened. The request is bound to the first rule. */
export function allowanceFor(
  weakened: readonly WeakenedQuorum[],
): ChangeRequirement['allowance'] | undefined {
  const [first] = weakened;
  return first && { rule: first.rule, quorum: quorumForWeakening(weakened) };
}

/** Prefers one rule for each set of voters, from which `audit verify` rebuilds the request's quorum. */
function named(weakened: readonly WeakenedQuorum[]): WeakenedQuorum[] {
  return [...new Set([...withDistinctVoters(weakened), ...weakened])].slice(0, MAX_NAMED);
}

export function describeWeakened(weakened: readonly WeakenedQuorum[]) {
  return named(weakened).map(({ rule, quorum, reasons }) => ({
    rule,
    reasons,
    needs: describeBranches(branchesOf(quorum)),
  }));
}

/** Returns the lines that tell voters why they are asked. */
export function weakeningLines(weakened: readonly WeakenedQuorum[]): string[] {
  const lines = describeWeakened(weakened).flatMap(({ rule, needs, reasons }) => [
    `weakens the quorum of ${rule} (${needs}), because:`,
    ...reasons.map((reason) => `  ${reason}`),
  ]);
  const more = weakened.length - MAX_NAMED;
  return more > 0 ? [...lines, `weakens ${more} more quorums`] : lines;
}

export function weakeningNote(
  weakened: readonly WeakenedQuorum[],
  isOverride: boolean,
): Weakening | undefined {
  if (weakened.length === 0) return undefined;
  return { weakened: named(weakened).map(({ rule }) => rule), ...(isOverride && { override: true }) };
}
