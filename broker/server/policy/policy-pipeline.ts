/** The steps of every policy change: validate, compare, approve and commit. Only the commit differs in a cluster. */

import { quorumForPolicyChange } from '../../../policy/decide/governance.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { everyQuorum, type WeakenedQuorum } from '../../../policy/diff/weakened-quorums.ts';
import { PolicyError } from '../../../policy/source/source-issue.ts';
import type { ActivationTerms, PolicyProposal, ProposalTerms } from '../../api/control/policy-service.ts';
import {
  AT_ONCE,
  type ChangeApprovals,
  type ChangeRequirement,
  type Clearance,
  requireApprovals,
  withApproval,
} from '../../approvals/governed-change.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Weakening } from '../../state/tables/activation-rows.ts';
import { policyHash } from './history.ts';
import { exceedsTenantView, findProposal, requestLines } from './proposal.ts';
import { compileInSlices, type PolicyReadResult } from './reader.ts';
import { allowanceFor, describeWeakened, weakeningLines, weakeningNote } from './weakening.ts';

/** The broker or cluster whose policy changes. */
export interface PolicyTarget {
  readonly active: Pick<PolicySet, 'hash' | 'governance' | 'quorums'>;
  /** Differs from `active` at a cluster member that lags or runs a stage. */
  readonly enforced: PolicySet;
  readonly approvals: ChangeApprovals | undefined;
  /** True if a commit that throws has changed nothing. */
  readonly isAtomic: boolean;
  /** Reads a new policy and compares it with `active`. Only a cluster reports a `possibleGain`. */
  read(bytes: Uint8Array): Promise<PolicyReadResult>;
  /** Stores a proposal that was made from `active`. */
  keepProposed(bytes: Uint8Array, by: string): Promise<unknown>;
  /** @throws Failure CONFLICT if some broker would count votes under another policy than `active` */
  requireSettled?(): void;
}

export interface PolicyRequest extends ActivationTerms {
  readonly bytes: Uint8Array;
  /** Empty for the policy file. */
  readonly by: string;
  /** Who proposed the policy, if it is a pending proposal. */
  readonly author?: string | undefined;
  /** Repeats the checks of the caller. The policy file has none. @throws Failure */
  readonly recheck?: (() => void) | undefined;
  readonly skipStages?: boolean | undefined;
}

export interface PolicyChange extends PolicyRequest, PolicyReadResult {
  readonly policy: PolicySet;
  readonly weakened: readonly WeakenedQuorum[];
  readonly weakening: Weakening | undefined;
  readonly requirement?: ChangeRequirement;
}

export const CANNOT_COMPARE_MESSAGE =
  'the active policy is no longer among the stored policies, so the differences cannot be shown: restore the policies directory from a copy';

/** @param base the policy that a change was made from, if known @throws Failure CONFLICT unless it is active */
export function requireCurrentBase(base: string | undefined, active: string): void {
  if (!base || base === active) return;
  throw new Failure(
    'CONFLICT',
    `this change is outdated, and would undo a later one: it was made from ${base}, but ${active} is active now; make the change again`,
    { because: 'proposal-outdated' },
  );
}

/** Stores a policy and requests any approval, without using it. @throws Failure REQUEST_INVALID listing every error */
export async function proposePolicy(
  target: PolicyTarget,
  request: PolicyRequest & ProposalTerms,
): Promise<PolicyProposal> {
  const hash = policyHash(request.bytes);
  if (hash === target.active.hash) throw new Failure('REQUEST_INVALID', 'this policy is already active');
  requireCurrentBase(request.base, target.active.hash);
  const how = { ifStaged: 'staged', isOverride: request.forOverride === true } as const;
  const change = await examine(target, request, how).catch(rethrowAsInvalidRequest);
  const { requirement, differences, possibleGain, weakened } = change;
  const { id, isApproved } = requirement
    ? await requireApprovals(target.approvals).requestApproval(requirement)
    : { id: '', isApproved: true };
  // Store it only now, so that a requester who exceeds the approval quota cannot evict other proposals.
  await target.keepProposed(request.bytes, request.by);
  const described = { differences, possibleGain, weakened: describeWeakened(weakened) };
  return { policyHash: hash, approval: id, isApproved, ...described };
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
  const isOverride = await hasHostAccess(target, request);
  // Approvers who allow a change without stages also allow its activation with them.
  const change = await examine(target, request, { ifStaged: 'any', isOverride });
  await requireOwnProposal(target, change);
  const { approvals, isAtomic } = target;
  const recheck = () => request.recheck?.();
  return withApproval({ approvals, requirement: change.requirement, recheck, isAtomic }, prepare(change));
}

/** Only a request's requester is barred from voting, so nobody may ask for votes on another person's proposal. */
async function requireOwnProposal({ approvals }: PolicyTarget, change: PolicyChange): Promise<void> {
  const { by, author, weakened, requirement } = change;
  if (weakened.length === 0 || requirement === undefined) return;
  if (author === undefined || author === by) return;
  // Both may have proposed the same text.
  if (await approvals?.isApproved(requirement)) return;
  throw new Failure(
    'POLICY_DENIED',
    `this change weakens a quorum, so only its author can ask for votes and activate it: leave that to ${author}`,
  );
}

/** @throws Failure POLICY_DENIED if the request claims access to the host, and does not prove it */
async function hasHostAccess({ active }: PolicyTarget, request: PolicyRequest): Promise<boolean> {
  const { bytes, takeProof } = request;
  if (takeProof === undefined) return false;
  if (await takeProof({ before: active.hash, after: policyHash(bytes) })) return true;
  throw new Failure(
    'POLICY_DENIED',
    "an override needs access to the state directory of the broker that it calls: run the command as root on that broker's host",
  );
}

/** @param how `ifStaged` selects the open requests that match a staged rollout */
async function examine(
  target: PolicyTarget,
  request: PolicyRequest,
  { ifStaged, isOverride }: { readonly ifStaged: 'staged' | 'any'; readonly isOverride: boolean },
): Promise<PolicyChange> {
  const { active, enforced, approvals } = target;
  const { bytes, by, why, skipStages } = request;
  const reading = await target.read(bytes);
  const policy = await compileInSlices(reading.loaded, policyHash(bytes));
  const governed = quorumForPolicyChange(active, policy);
  if (governed && isOverride) throw new Failure('REQUEST_INVALID', '`governance` cannot be overridden');
  const weakened = active.governance ? [] : (reading.weakened ?? everyQuorum(active.quorums));
  const examined = {
    ...request,
    ...reading,
    policy,
    weakened,
    weakening: weakeningNote(weakened, isOverride),
  };
  const allowance = governed ?? allowanceFor(weakened);
  if (allowance === undefined || isOverride) return examined;
  const { forApprovers } = reading;
  if (forApprovers === undefined) throw new Failure('REQUEST_INVALID', CANNOT_COMPARE_MESSAGE);
  if (!governed) target.requireSettled?.();
  const requested = skipStages ? 'at-once' : ifStaged;
  const rollout = reading.possibleGain === undefined ? 'any' : requested;
  const heading = rollout === 'at-once' ? [AT_ONCE] : [];
  const change = {
    by,
    before: active.hash,
    after: policy.hash,
    differences: [...heading, ...requestLines(forApprovers, weakeningLines(weakened), why)],
    allowance,
    isForApproversOnly: exceedsTenantView(enforced, by, reading),
  };
  const found = await findProposal(change, rollout, requireApprovals(approvals));
  return { ...examined, differences: [...heading, ...reading.differences], requirement: { ...found, why } };
}

export function rethrowAsInvalidRequest(cause: unknown): never {
  if (!(cause instanceof PolicyError)) throw cause;
  throw new Failure('REQUEST_INVALID', `policy refused: ${cause.message}`, { cause });
}
