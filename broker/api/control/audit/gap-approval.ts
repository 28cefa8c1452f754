/** Builds the approval request for accepting a gap under `governance`. */

import { hash } from 'node:crypto';
import { governanceQuorum } from '../../../../policy/decide/rule-quorum.ts';
import { type ApprovalPolicy, GOVERNANCE_RULE } from '../../../../policy/quorum.ts';
import type { ApprovalContent } from '../../../approvals/request/approval-request.ts';
import type { ApprovalRequirement } from '../../../approvals/request/approval-requirement.ts';
import { canonicalize } from '../../../audit/entry/canonical.ts';
import { ACCEPT_GAP_ENTRY } from '../../../audit/query/accepted-gaps.ts';
import type { AcceptedGap, LogInterval } from '../../../audit/query/queries.ts';

/** Returns undefined if the policy has no `governance`. */
export function gapRequirement(
  { governance }: Pick<ApprovalPolicy, 'governance'>,
  gap: AcceptedGap,
): ApprovalRequirement | undefined {
  if (governance === undefined) return undefined;
  return {
    requester: gap.by,
    operation: ACCEPT_GAP_ENTRY.operation,
    key: '',
    version: 0,
    algorithm: '',
    content: shownGap(gap),
    allowance: { rule: GOVERNANCE_RULE, quorum: governanceQuorum(governance) },
    catalogEntry: '',
    why: gap.reason,
  };
}

/** Brokers of two releases compare this text, so it must not change. */
export function shownGap({ origin, since, until }: LogInterval): ApprovalContent {
  const text = canonicalize({ origin, since, until });
  return { kind: 'shown', type: 'audit-gap', text, sha256: hash('sha256', text, 'base64url') };
}
