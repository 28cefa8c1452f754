/** Stops one operator from importing key material that they know into a key that a quorum protects. */

import { requiredApprovalRules } from '../../../../policy/decide/rule-quorum.ts';
import type { PolicySet } from '../../../../policy/decision.ts';
import type { Quorum } from '../../../../policy/quorum.ts';
import { describeBranches } from '../../../../policy/rule/describe-quorum.ts';
import { branchesOf } from '../../../../policy/rule/seats.ts';
import { Failure } from '../../../common/errors/failure.ts';

/**
 * Whoever knows a version's material needs no votes to use it, so the import must need them. Without `governance`,
 * one operator can add a `lifecycle` rule with approvers of their choice, so only the quorum's own voters count.
 * @param method whose `lifecycle` rule guards the import
 * @throws Failure POLICY_DENIED
 */
export function requireVotesOnImport(policy: PolicySet, method: string, key: string): void {
  const [guard] = requiredApprovalRules(policy, method, key);
  if (guard !== undefined && policy.governance !== undefined) return;
  const guardVoters = guard?.quorum && votersText(guard.quorum);
  const skipped = policy.quorumsOnKey(key).find((quorum) => votersText(quorum) !== guardVoters);
  if (skipped === undefined) return;
  throw new Failure(
    'POLICY_DENIED',
    `a rule for ${key} needs ${votersText(skipped)}, and whoever knows an imported key could skip them: generate the key on a token, or add a lifecycle rule that asks for the same votes for Admin.ImportKey`,
    { because: 'approval-terms' },
  );
}

function votersText(quorum: Quorum): string {
  return describeBranches(branchesOf(quorum));
}
