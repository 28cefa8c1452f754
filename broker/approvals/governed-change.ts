/** Runs every change that may need approval: of keys, the policy, a cluster's members and accepted gaps. */

import { hash } from 'node:crypto';
import { governanceQuorum } from '../../policy/decide/rule-quorum.ts';
import { type ApprovalPolicy, GOVERNANCE_RULE } from '../../policy/quorum.ts';
import type { AddAuditDetail } from '../audit/entry/audited-change.ts';
import { Failure } from '../common/errors/failure.ts';
import type { ApprovalContent } from './request/approval-request.ts';
import type { ApprovalRequirement, Approvals, ApprovalUse } from './request/approval-requirement.ts';

export type ChangeRequest = Pick<
  ApprovalRequirement,
  'requester' | 'operation' | 'content' | 'attachment' | 'why'
>;
export type ChangeRequirement = ChangeRequest & Pick<ApprovalRequirement, 'allowance' | keyof typeof NO_KEY>;

/** Only `withApproval` calls `take`. */
export interface ChangeApprovals extends Pick<Approvals, 'take' | 'isApproved'> {
  /** Finds or opens the request's approval without reserving a use. @throws Failure BUSY, RATE_LIMITED */
  requestApproval(
    requirement: ChangeRequirement,
  ): Promise<{ readonly id: string; readonly isApproved: boolean }>;
  openWithAnyContent(requirement: ChangeRequirement): Promise<ChangeRequirement[]>;
}

interface GovernedChange {
  readonly approvals: Pick<ChangeApprovals, 'take'> | undefined;
  /** Undefined if the policy requires no approval. */
  readonly requirement: ChangeRequirement | undefined;
  /** @throws Failure if the requester may no longer make the change on these terms */
  readonly recheck: () => void;
  readonly note?: AddAuditDetail;
  /** True if every error means that nothing changed. Otherwise only a `Failure` that was not performed does. */
  readonly isAtomic?: boolean;
}

export interface Clearance {
  readonly approval: Pick<ApprovalUse, 'id' | 'record'> | undefined;
  /** A change that waits calls this again just before it commits. @throws Failure if it must stop */
  readonly recheck: () => void;
}

/** The fields of an approval request that only a key use fills in. */
export const NO_KEY = { key: '', version: 0, algorithm: '', catalogEntry: '' };

export const POLICY_ACTIVATE = 'policy.activate';

/** Ends the heading that approvers sign, so that approving a staged rollout does not approve an immediate one. */
export const AT_ONCE = 'may come into force at all brokers at once, without stages';

/** Begins the text of a request for a policy change. The two hashes tie an approval to this exact change. */
export function changeHeading(before: string, after: string): string {
  return `in force: ${before}\nproposed: ${after}\n`;
}

/**
 * Returns the policy that a request would replace, if it tells. A request under weakened quorums has it in place of a
 * catalog entry. One under `governance` has it only in its text, because the previous release must match that request.
 */
export function replacedPolicy(
  { operation, content }: ChangeRequest,
  catalogEntry: string,
): string | undefined {
  if (operation !== POLICY_ACTIVATE) return undefined;
  if (catalogEntry !== '') return catalogEntry;
  return content.kind === 'shown' ? /^in force: (\S+)\n/.exec(content.text)?.[1] : undefined;
}

/**
 * Reserves any required approval, rechecks it and the requester, and makes the change. Releases the approval only if
 * nothing changed.
 * @throws Failure APPROVAL_REQUIRED; BUSY if approvals are unavailable
 */
export async function withApproval<T>(
  governed: GovernedChange,
  change: (clearance: Clearance) => Promise<T>,
): Promise<T> {
  const { approvals, requirement, note, isAtomic } = governed;
  // A requester that has lost its access must not open a request either.
  governed.recheck();
  const approval = requirement && (await requireApprovals(approvals).take(requirement));
  if (approval !== undefined) note?.({ approval: approval.record });
  const recheck = (): void => {
    governed.recheck();
    const rejection = approval?.rejectionReason();
    if (rejection !== undefined) throw rejection;
  };
  try {
    recheck();
    const changed = await change({ approval, recheck });
    approval?.keep();
    return changed;
  } catch (error) {
    const isRefusal = error instanceof Failure && error.performed === 'no';
    if (isRefusal || isAtomic) await approval?.release();
    else approval?.keep();
    throw error;
  }
}

export function requireApprovals<T>(approvals: T | undefined): T {
  if (approvals === undefined) throw new Failure('BUSY', 'approvals cannot be looked up now');
  return approvals;
}

/** Returns undefined if the policy has no `governance`. */
export function governanceRequirement(
  { governance }: Pick<ApprovalPolicy, 'governance'>,
  request: ChangeRequest,
): ChangeRequirement | undefined {
  if (governance === undefined) return undefined;
  return {
    ...NO_KEY,
    ...request,
    allowance: { rule: GOVERNANCE_RULE, quorum: governanceQuorum(governance) },
  };
}

export function shownContent(type: string, text: string): ApprovalContent {
  return { kind: 'shown', type, text, sha256: hash('sha256', text, 'base64url') };
}
