/** Determines whether a policy change needs approval under `governance`. */

import type { Allowance, PolicySet } from '../decision.ts';
import { GOVERNANCE_RULE } from '../quorum.ts';
import { governanceQuorum } from './rule-quorum.ts';

/**
 * Returns the quorum that must approve replacing the active policy with `next`, or undefined if none is needed. The
 * active policy's `governance` applies, never that of `next`. Any change to the file counts, even to a comment, because
 * decisions are audited under the file's hash.
 */
export function quorumForPolicyChange(
  active: Pick<PolicySet, 'hash' | 'governance'>,
  next: Pick<PolicySet, 'hash'>,
): Required<Pick<Allowance, 'rule' | 'quorum'>> | undefined {
  const { governance } = active;
  if (governance === undefined || next.hash === active.hash) return undefined;
  return { rule: GOVERNANCE_RULE, quorum: governanceQuorum(governance) };
}
