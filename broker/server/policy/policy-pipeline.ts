/** The steps of every policy change: validate, compare, approve and commit. Only the commit differs in a cluster. */

import { quorumForPolicyChange } from '../../../policy/decide/governance.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { PolicyError } from '../../../policy/source/source-issue.ts';
import type { PolicyProposal } from '../../api/control/policy-service.ts';
import {
  type ChangeApprovals,
  type ChangeRequirement,
  type Clearance,
  requireApprovals,
  withApproval,
} from '../../approvals/governed-change.ts';
import { Failure } from '../../common/errors/failure.ts';
import { policyHash } from './history.ts';
import { AT_ONCE, exceedsTenantView, findProposal } from './proposal.ts';
import { compileInSlices, type PolicyReadResult } from './reader.ts';

/** The broker or cluster whose policy changes. */
export interface PolicyTarget {
  readonly active: Pick<PolicySet, 'hash' | 'governance'>;
  /** Differs from `active` at a cluster member that lags or runs a stage. */
  readonly enforced: PolicySet;
  readonly approvals: ChangeApprovals | undefined;
  /** True if a commit that throws has changed nothing. */
  readonly isAtomic: boolean;
  /** Reads a new policy and compares it with `active`. Only a cluster reports a `possibleGain`. */
  read(bytes: Uint8Array): Promise<PolicyReadResult>;
  keepProposed(bytes: Uint8Array): Promise<unknown>;
}

export interface PolicyRequest {
  readonly bytes: Uint8Array;
  readonly by: string;
  /** Repeats the checks of the caller. The policy file has none. @throws Failure */
  readonly recheck?: (() => void) | undefined;
  readonly skipStages?: boolean;
}

export interface PolicyChange extends PolicyRequest, PolicyReadResult {
  readonly policy: PolicySet;
  readonly requirement?: ChangeRequirement;
}

export const CANNOT_COMPARE_MESSAGE =
  'the active policy is no longer among the stored policies, so the differences cannot be shown: restore the policies directory from a copy';

/** Stores a policy and requests any approval, without using it. @throws Failure REQUEST_INVALID listing every error */
export async function proposePolicy(
  target: PolicyTarget,
  request: PolicyRequest,
  why: string,
): Promise<PolicyProposal> {
  const hash = policyHash(request.bytes);
  if (hash === target.active.hash) throw new Failure('REQUEST_INVALID', 'this policy is already active');
  const change = await examine(target, request, 'staged').catch(rethrowAsInvalidRequest);
  const { requirement, differences, possibleGain } = change;
  const { id, isApproved } = requirement
    ? await requireApprovals(target.approvals).requestApproval({ ...requirement, why })
    : { id: '', isApproved: true };
  // Store it only now, so that a requester who exceeds the approval quota cannot evict other proposals.
  await target.keepProposed(request.bytes);
  return { policyHash: hash, differences, approval: id, isApproved, possibleGain };
}

/**
 * @param prepare refuses an impossible change before anybody is asked to approve it, or else returns its commit
 * @throws PolicyError; Failure APPROVAL_REQUIRED
 */
export async function activatePolicy<T>(
  target: PolicyTarget,
  request: PolicyRequest,
  prepare: (change: PolicyChange) => (clearance: Clearance) => Promise<T>,
): Promise<T> {
  // Approvers who allow a change without stages also allow its activation with them.
  const change = await examine(target, request, 'any');
  const { approvals, isAtomic } = target;
  const recheck = () => request.recheck?.();
  return withApproval({ approvals, requirement: change.requirement, recheck, isAtomic }, prepare(change));
}

/** @param ifStaged the open requests that match a staged rollout */
async function examine(
  target: PolicyTarget,
  request: PolicyRequest,
  ifStaged: 'staged' | 'any',
): Promise<PolicyChange> {
  const { active, enforced, approvals } = target;
  const { bytes, by, skipStages } = request;
  const reading = await target.read(bytes);
  const policy = await compileInSlices(reading.loaded, policyHash(bytes));
  const allowance = quorumForPolicyChange(active, policy);
  if (allowance === undefined) return { ...request, ...reading, policy };
  if (!reading.isCompared) throw new Failure('REQUEST_INVALID', CANNOT_COMPARE_MESSAGE);
  const requested = skipStages ? 'at-once' : ifStaged;
  const rollout = reading.possibleGain === undefined ? 'any' : requested;
  const differences = rollout === 'at-once' ? [AT_ONCE, ...reading.differences] : reading.differences;
  const isForApproversOnly = exceedsTenantView(enforced, by, reading);
  const change = { by, before: active.hash, after: policy.hash, differences, allowance, isForApproversOnly };
  const requirement = await findProposal(change, rollout, requireApprovals(approvals));
  return { ...request, ...reading, policy, differences, requirement };
}

export function rethrowAsInvalidRequest(cause: unknown): never {
  if (!(cause instanceof PolicyError)) throw cause;
  throw new Failure('REQUEST_INVALID', `policy refused: ${cause.message}`, { cause });
}
