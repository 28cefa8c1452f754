/** Admin's methods on the policy: what it is, what another would change, and bringing one into force. */

import { createHash } from 'node:crypto';
import { AskedRequestError, questionOf } from '../../../policy/decide/explain-question.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import type { PolicyCheck } from '../../../policy/load/check.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { AbortPolicyStageRequest__Output } from '../../proto/gen/lastmile/v1/AbortPolicyStageRequest.ts';
import type { ActivatePolicyRequest__Output } from '../../proto/gen/lastmile/v1/ActivatePolicyRequest.ts';
import type { CheckPolicyRequest__Output } from '../../proto/gen/lastmile/v1/CheckPolicyRequest.ts';
import type { ExplainPolicyRequest__Output } from '../../proto/gen/lastmile/v1/ExplainPolicyRequest.ts';
import type { GetPolicyRequest__Output } from '../../proto/gen/lastmile/v1/GetPolicyRequest.ts';
import type { ListPoliciesRequest__Output } from '../../proto/gen/lastmile/v1/ListPoliciesRequest.ts';
import type { ProposePolicyRequest__Output } from '../../proto/gen/lastmile/v1/ProposePolicyRequest.ts';
import type { KeyUse } from '../workload/key-use.ts';
import type { OperatorClock } from './clock-service.ts';
import type { OperatorMethods } from './operator-methods.ts';

/** The policy in force and those before it. */
export interface PolicyVersions {
  readonly current: Pick<PolicySet, 'hash'>;
  /** What is wrong in another one, and probably not meant, with the names that are known here. */
  check(content: Uint8Array, file: string): Promise<PolicyCheck>;
  /** Reads the policy file now. @throws Failure with what is wrong in it */
  reload(): Promise<{ readonly hash: string }>;
  /** Of the one in force for an empty hash; undefined: not kept. */
  read(hash: string): Promise<Uint8Array | undefined>;
  /** Newest first. */
  activations(limit: number): Promise<readonly object[]>;
  /** Of the policy file for `undefined`. @throws Failure with what is wrong in it, or when nobody has to agree */
  propose(
    content: Uint8Array | undefined,
    by: string,
    /** For who is to agree. */
    why: string,
  ): Promise<Proposal>;
  /** Puts into force what `edit` makes of the one in force. @throws PolicyError with what is wrong in that; Failure */
  amend(edit: (inForce: Uint8Array) => Uint8Array, by: string): Promise<{ readonly hash: string }>;
  /** @throws Failure when it is not kept or cannot be in force any more */
  activate(hash: string, by: string): Promise<{ readonly hash: string }>;
}

interface Proposal {
  readonly policyHash: string;
  readonly approval: string;
  readonly isApproved: boolean;
  readonly differences: readonly string[];
  readonly possibleGain?: string | undefined;
}

interface StagePlan {
  readonly steps: readonly number[];
  readonly holdMs: number;
  readonly minRequests: number;
  readonly expectsDenials: boolean;
}

/** What takes the place of some of those methods in a cluster. Stages are PolicyStage of admin.proto. */
export interface PolicyOfCluster extends Pick<PolicyVersions, 'read'> {
  propose(content: Uint8Array | undefined, by: string, why: string, isAtOnce: boolean): Promise<Proposal>;
  activate(
    hash: string,
    by: string,
    why: string,
    rollout: StagePlan | 'at-once' | undefined,
  ): Promise<{ readonly hash: string; readonly stage?: object | undefined }>;
  /** What gives is only staged when it resolves. */
  amend(
    edit: (inForce: Uint8Array) => Uint8Array,
    by: string,
    why: string,
  ): Promise<{ readonly hash: string; readonly isStaged: boolean }>;
  /** The last. */
  stage(): object | undefined;
  abort(by: string, why: string): Promise<void>;
}

const ALONE = 'this broker is of no cluster, and so has no stages';
const MAX_STEPS = 8;
const MAX_HOLD_SECONDS = 86_400;
const HASH = /^sha256:[0-9a-f]{64}$/;
const MAX_REASON_BYTES = 256;
const DEFAULT_LIMIT = 50;
const MAX_LIMIT = 1000;
/** What a person reads; all of them are beside the act. */
const MAX_DIFFERENCES = 1000;

export function servePolicies(
  { serve, change, position }: OperatorMethods,
  policies: () => PolicyVersions,
  {
    keyUse,
    clock,
    clusterPolicy,
  }: {
    readonly keyUse: Pick<KeyUse, 'foresight'>;
    readonly clock: OperatorClock;
    readonly clusterPolicy?: PolicyOfCluster | undefined;
  },
): void {
  serve<ExplainPolicyRequest__Output>('Admin', 'ExplainPolicy', async (request) => {
    const { refusals, ...explained } = await keyUse.foresight.foresee(
      askedQuestion(request, { nowMs: clock.now(), doubtMs: clock.doubtMs() }),
    );
    const [first] = refusals;
    const decision =
      first === undefined ? 'allow' : first.reason === 'APPROVAL_REQUIRED' ? 'pending' : 'deny';
    return { decision, refusals, ...explained };
  });

  serve<CheckPolicyRequest__Output>('Admin', 'CheckPolicy', async ({ content, file }) => {
    const { issues, warnings, summary } = await policies().check(content, file === '' ? 'policy' : file);
    return { issues, warnings, ...summary };
  });

  serve('Admin', 'ReloadPolicy', async (_request, permission) => {
    const { value, leafIndex } = await change(permission, {}, () => policies().reload());
    return { policyHash: value.hash, log: position(leafIndex) };
  });

  serve<GetPolicyRequest__Output>('Admin', 'GetPolicy', async ({ policyHash }) => {
    if (policyHash !== '') requireHash(policyHash);
    const inForce = policies().current.hash;
    const wanted = policyHash === '' ? inForce : policyHash;
    const content = await (clusterPolicy ?? policies()).read(wanted);
    if (content === undefined)
      throw new Failure('REQUEST_INVALID', 'no policy of this hash was ever in force or proposed here');
    return { policyHash: wanted, content, inForce: wanted === inForce };
  });

  serve<ListPoliciesRequest__Output>('Admin', 'ListPolicies', async ({ limit }) => ({
    policyHash: policies().current.hash,
    activations: await policies().activations(limit === 0 ? DEFAULT_LIMIT : Math.min(limit, MAX_LIMIT)),
  }));

  serve<ProposePolicyRequest__Output>('Admin', 'ProposePolicy', async (request, permission) => {
    const { content, reason, atOnce } = request;
    requireReason(reason);
    const offered = content.length === 0 ? {} : { policy: sha256Name(content) };
    const { value, leafIndex } = await change(permission, { ...offered, why: reason }, () =>
      (clusterPolicy ?? policies()).propose(
        content.length === 0 ? undefined : content,
        permission.caller.identity.spiffeId.id,
        reason,
        atOnce,
      ),
    );
    const { policyHash, approval, isApproved, differences, possibleGain } = value;
    return {
      policyHash,
      approval,
      approved: isApproved,
      possibleGain,
      differences: differences.slice(0, MAX_DIFFERENCES),
      log: position(leafIndex),
    };
  });

  serve<ActivatePolicyRequest__Output>('Admin', 'ActivatePolicy', async (request, permission) => {
    const { policyHash, reason } = request;
    requireHash(policyHash);
    requireReason(reason);
    const rollout = rolloutOf(request);
    if (typeof rollout === 'object' && clusterPolicy === undefined)
      throw new Failure('REQUEST_INVALID', ALONE);
    const by = permission.caller.identity.spiffeId.id;
    const { value, leafIndex } = await change<Awaited<ReturnType<PolicyOfCluster['activate']>>>(
      permission,
      { policy: policyHash, why: reason },
      () => clusterPolicy?.activate(policyHash, by, reason, rollout) ?? policies().activate(policyHash, by),
    );
    return { policyHash: value.hash, stage: value.stage, log: position(leafIndex) };
  });

  serve('Admin', 'GetPolicyStage', () => {
    if (clusterPolicy === undefined) throw new Failure('REQUEST_INVALID', ALONE);
    return { stage: clusterPolicy.stage() };
  });

  serve<AbortPolicyStageRequest__Output>('Admin', 'AbortPolicyStage', async ({ reason }, permission) => {
    requireReason(reason);
    if (clusterPolicy === undefined) throw new Failure('REQUEST_INVALID', ALONE);
    const { leafIndex } = await change(permission, { why: reason }, () =>
      clusterPolicy.abort(permission.caller.identity.spiffeId.id, reason),
    );
    return { stage: clusterPolicy.stage(), log: position(leafIndex) };
  });
}

/** @throws Failure REQUEST_INVALID */
function rolloutOf({ stages, atOnce }: ActivatePolicyRequest__Output): StagePlan | 'at-once' | undefined {
  if (!stages) return atOnce ? 'at-once' : undefined;
  const { steps, holdSeconds, minRequests, expectsDenials } = stages;
  if (atOnce)
    throw new Failure('REQUEST_INVALID', 'a policy comes into force in stages or at once, not both');
  if (
    steps.length === 0 ||
    steps.length > MAX_STEPS ||
    steps.some((count, i) => count <= (steps[i - 1] ?? 0))
  )
    throw new Failure('REQUEST_INVALID', `stages are 1 to ${MAX_STEPS} rising numbers of brokers, from 1 on`);
  if (holdSeconds === 0 || holdSeconds > MAX_HOLD_SECONDS)
    throw new Failure('REQUEST_INVALID', 'a step of a stage is held for 1s to 1d');
  return { steps: [...steps], holdMs: holdSeconds * 1000, minRequests, expectsDenials };
}

/** @throws Failure REQUEST_INVALID */
function askedQuestion(...asked: Parameters<typeof questionOf>): ReturnType<typeof questionOf> {
  try {
    return questionOf(...asked);
  } catch (cause) {
    if (!(cause instanceof AskedRequestError)) throw cause;
    throw new Failure('REQUEST_INVALID', cause.message, { cause });
  }
}

function requireReason(reason: string): void {
  if (reason.trim() === '' || Buffer.byteLength(reason) > MAX_REASON_BYTES) {
    throw new Failure('REQUEST_INVALID', 'a reason of at most 256 bytes is required: it goes into the log');
  }
}

function sha256Name(bytes: Uint8Array): string {
  return `sha256:${createHash('sha256').update(bytes).digest('hex')}`;
}

function requireHash(hash: string): void {
  if (!HASH.test(hash))
    throw new Failure('REQUEST_INVALID', 'a policy is named by its hash: `sha256:` and 64 hex digits');
}
