/** Determines whether a policy change needs approval under `governance`. */

import type { Allowance, PolicySet } from '../decision.ts';
import { GOVERNANCE_RULE } from '../quorum.ts';
import { governanceQuorum } from './rule-quorum.ts';

/**
 * The active policy's `governance` applies, never that of `next`. Even a changed comment counts, because decisions are
 * audited under the file's hash.
 */
export function quorumForPolicyChange(
  active: Pick<PolicySet, 'hash' | 'governance'>,
  next: Pick<PolicySet, 'hash'>,
): Required<Pick<Allowance, 'rule' | 'quorum'>> | undefined {
  const { governance } = active;
  if (governance === undefined || next.hash === active.hash) return undefined;
  return { rule: GOVERNANCE_RULE, quorum: governanceQuorum(governance) };
}
