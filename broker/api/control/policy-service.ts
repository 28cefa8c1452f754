/** Implements the Admin RPCs that read, check, propose and activate policies. */

import { createHash } from 'node:crypto';
import { buildExplainQuery, ExplainQueryError } from '../../../policy/decide/explain-query.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { type GainsByReader, NO_GAINS, type PolicyGains, UNKNOWN_GAINS } from '../../../policy/diff/gains.ts';
import type { PolicyCheck } from '../../../policy/load/check.ts';
import type { PolicyEdit } from '../../audit/entry/announced-edits.ts';
import { CONFIG_EDIT_ENTRY, EDIT_ENTRY } from '../../audit/entry/policy-author.ts';
import { Failure } from '../../common/errors/failure.ts';
import { takeOverrideProof } from '../../common/state-files/override-proof.ts';
import type { ActivatePolicyRequest__Output } from '../../proto/gen/lastmile/v1/ActivatePolicyRequest.ts';
import type { BrokerFiles } from '../../proto/gen/lastmile/v1/BrokerFiles.ts';
import type { PolicyStage__Output } from '../../proto/gen/lastmile/v1/PolicyStage.ts';
import type { Encodable, ResponseOf } from '../../proto/message-types.ts';
import type { PendingProposal, StagePlan } from '../../state/tables/activation-rows.ts';
import type { KeyUse } from '../workload/key-use.ts';
import type { OperatorClock } from './clock-service.ts';
import { type OperatorMethods, operatorOf, type Permission, requireReason } from './operator-methods.ts';

/** Returns why an announced edit of lastmile.yaml is not recorded, or undefined. */
export type CheckConfigEdit = (edit: PolicyEdit) => Promise<string | undefined>;

export interface PolicyVersions {
  readonly current: Pick<PolicySet, 'hash'>;
  /** True after a recovery, while the policy file cannot bring back an earlier policy. */
  readonly isHeld?: boolean;
  readonly overlaps?: { readonly rules: ReadonlySet<string> };
  readonly voidWarning?: string | undefined;
  /** Set if the active policy has errors that an older release accepted. */
  readonly findingsWarning?: string | undefined;
  /** Returns what a policy that was just activated or staged grants beyond the one before it. */
  gainsOf(hash: string): GainsByReader | undefined;
  /** Returns the errors and warnings for a candidate policy, as a change of `before` or else the active one. */
  check(content: Uint8Array, file: string, before?: Uint8Array): Promise<PolicyCheck>;
  /** Reloads the policy file. @throws Failure listing the file's errors */
  reload(): Promise<{ readonly hash: string }>;
  checkLaggingFile?(): Promise<void>;
  /** Returns why the edit was not recorded, or undefined. `audit` writes its entry, and returns the leaf index. */
  announce(edit: PolicyEdit, audit: () => Promise<number>): Promise<string | undefined>;
  /** Returns a stored policy, or undefined if there is none. An empty hash selects the active policy. */
  read(hash: string): Promise<Uint8Array | undefined>;
  /** Newest first. */
  activations(limit: number): Promise<ResponseOf<'Admin', 'ListPolicies'>['activations']>;
  /** `content` defaults to the policy file. @throws Failure if the policy is invalid or outdated */
  propose(
    content: Uint8Array | undefined,
    by: string,
    why: string,
    terms: ProposalTerms,
  ): Promise<PolicyProposal>;
  pendingProposal(hash: string): Promise<PendingProposal | undefined>;
  /** Edits the active policy and activates the result. @throws PolicyError if it is invalid; Failure */
  amend(
    edit: (active: Uint8Array) => Uint8Array,
    by: string,
    recheck: () => void,
    why: string,
  ): Promise<{ readonly hash: string }>;
  /** @throws Failure if the policy is not stored or can no longer be activated */
  activate(
    hash: string,
    by: string,
    recheck: () => void,
    terms: ActivationTerms,
  ): Promise<{ readonly hash: string }>;
}

/** See ProposePolicyRequest in admin.proto. */
export interface ProposalTerms {
  readonly base?: string;
  readonly forOverride?: boolean;
}

export interface ActivationTerms {
  readonly why?: string | undefined;
  /** Set for an override. Returns true if the caller has proved access to this host for this change. */
  readonly takeProof?:
    | ((change: { readonly before: string; readonly after: string }) => Promise<boolean>)
    | undefined;
}

export interface PolicyProposal {
  readonly policyHash: string;
  /** ID of its pending or granted approval. */
  readonly approval: string;
  /** True if the proposer can now activate it. */
  readonly isApproved: boolean;
  readonly differences: readonly string[];
  /** In a cluster, why the change needs a staged rollout. Undefined if it grants no new access. */
  readonly possibleGain?: string | undefined;
  readonly weakened: readonly {
    readonly rule: string;
    readonly needs: string;
    readonly reasons: readonly string[];
  }[];
}

/** The cluster's replacements for some `PolicyVersions` methods. Stages are PolicyStage messages (admin.proto). */
export interface ClusterPolicyControl extends Pick<PolicyVersions, 'read' | 'pendingProposal'> {
  propose(
    content: Uint8Array | undefined,
    by: string,
    why: string,
    skipStages: boolean,
    terms: ProposalTerms,
  ): Promise<PolicyProposal>;
  activate(
    hash: string,
    by: string,
    why: string,
    rollout: StagePlan | 'at-once' | undefined,
    recheck: () => void,
    takeProof: ActivationTerms['takeProof'],
  ): Promise<{ readonly hash: string; readonly stage?: Encodable<PolicyStage__Output> | undefined }>;
  /** Applies at once. Calls `edit` again, with the new policy, after each concurrent change. */
  amend(
    edit: (active: Uint8Array) => Uint8Array,
    by: string,
    why: string,
    recheck: () => void,
  ): Promise<{ readonly hash: string }>;
  stage(): Encodable<PolicyStage__Output> | undefined;
  abort(by: string, why: string): Promise<void>;
}

/** A conflict that the `edit` of an amendment reports. Unlike a cluster's own conflicts, a tenant may see it. */
export class EditConflict extends Failure {}

const NOT_CLUSTERED = 'staged rollouts need a cluster, and this broker is standalone';
const MAX_STEPS = 8;
const MAX_HOLD_SECONDS = 86_400;
const HASH = /^sha256:[0-9a-f]{64}$/;
const DEFAULT_LIMIT = 50;
const MAX_LIMIT = 1000;
/** Limits the differences in the response. The full list is stored with the approval request. */
const MAX_DIFFERENCES = 1000;

function firstLines(differences: readonly string[]): readonly string[] {
  if (differences.length <= MAX_DIFFERENCES) return differences;
  const shown = differences.slice(0, MAX_DIFFERENCES - 1);
  return [...shown, `and ${differences.length - shown.length} more lines, which \`policy diff\` shows`];
}

/** Returns the gains of a change that has just been made, from the policy `before` to `after`. */
export function reportedGains(
  policies: PolicyVersions,
  { before, after }: { readonly before: string; readonly after: string },
  reader: keyof GainsByReader,
): PolicyGains {
  if (before === after) return NO_GAINS;
  return firstGains(policies.gainsOf(after)?.[reader] ?? UNKNOWN_GAINS);
}

function firstGains({ lines, isIncomplete }: PolicyGains): PolicyGains {
  return { lines: firstLines(lines), isIncomplete: isIncomplete || lines.length > MAX_DIFFERENCES };
}

export function servePolicies(
  { serve, change, auditRead, position }: OperatorMethods,
  policies: () => PolicyVersions,
  {
    keyUse,
    clock,
    clusterPolicy,
    brokerFiles,
    checkConfigEdit,
  }: {
    readonly keyUse: Pick<KeyUse, 'dryRun'>;
    readonly clock: OperatorClock;
    readonly clusterPolicy?: ClusterPolicyControl | undefined;
    readonly brokerFiles?: () => Promise<BrokerFiles>;
    readonly checkConfigEdit?: CheckConfigEdit;
  },
): void {
  serve('Admin', 'ExplainPolicy', async (request) => {
    const { refusals, ...explained } = await keyUse.dryRun.evaluate(
      parseExplainRequest(request, { nowMs: clock.now(), uncertaintyMs: clock.uncertaintyMs() }),
    );
    const [first] = refusals;
    const decision =
      first === undefined ? 'allow' : first.reason === 'APPROVAL_REQUIRED' ? 'pending' : 'deny';
    return { decision, refusals, ...explained };
  });

  serve('Admin', 'CheckPolicy', async ({ content, file }) => {
    const { summary, ...findings } = await policies().check(content, file === '' ? 'policy' : file);
    return { ...findings, ...summary };
  });

  const activationWarning = (): string =>
    [policies().voidWarning, policies().findingsWarning].filter(Boolean).join('; ');

  serve('Admin', 'ReloadPolicy', async (_request, permission) => {
    const before = policies().current.hash;
    const { value, leafIndex } = await change(permission, {}, () => policies().reload());
    // The file watcher may have activated the policy already.
    const gains = policies().gainsOf(value.hash)?.operator;
    return {
      policyHash: value.hash,
      warning: activationWarning(),
      gains: gains && firstGains(gains),
      unchanged: value.hash === before,
      log: position(leafIndex),
    };
  });

  function announce({ before, after, withdrawn }: Omit<PolicyEdit, 'by'>, permission: Permission) {
    requireHash(before);
    requireHash(after);
    const detail = { before, after, ...(withdrawn && { withdrawn }) };
    return policies().announce({ before, after, withdrawn, by: operatorOf(permission) }, () =>
      auditRead({ ...permission, method: EDIT_ENTRY.operation }, detail),
    );
  }

  /** Reports match these entries with the runtime manifests, which also covers a change that a restart applies. */
  async function announceConfig(
    { before, after, withdrawn }: Omit<PolicyEdit, 'by'>,
    permission: Permission,
  ) {
    requireHash(before);
    requireHash(after);
    if (checkConfigEdit === undefined) return 'this broker has no configuration file';
    const refusal = await checkConfigEdit({ before, after, withdrawn, by: operatorOf(permission) });
    if (refusal !== undefined) return refusal;
    const detail = { before, after, ...(withdrawn && { withdrawn }) };
    await auditRead({ ...permission, method: CONFIG_EDIT_ENTRY.operation }, detail);
    return undefined;
  }

  serve('Admin', 'GetPolicy', async ({ policyHash, edit, configEdit }, permission) => {
    // This is the only method that every editing command needs, so existing roles can announce their edits.
    if (edit) return { editRefusal: await announce(edit, permission) };
    if (configEdit) return { editRefusal: await announceConfig(configEdit, permission) };
    if (policyHash !== '') requireHash(policyHash);
    await policies().checkLaggingFile?.();
    const active = policies().current.hash;
    const wanted = policyHash === '' ? active : policyHash;
    const stored = clusterPolicy ?? policies();
    const content = await stored.read(wanted);
    if (content === undefined)
      throw new Failure('REQUEST_INVALID', 'no policy with this hash was ever active or proposed here');
    const files = await brokerFiles?.();
    return {
      policyHash: wanted,
      content,
      inForce: wanted === active,
      base: (await stored.pendingProposal(wanted))?.base,
      ...(policies().isHeld && { recoveryHold: true }),
      ...(files && { files }),
    };
  });

  serve('Admin', 'ListPolicies', async ({ limit }) => ({
    policyHash: policies().current.hash,
    activations: await policies().activations(limit === 0 ? DEFAULT_LIMIT : Math.min(limit, MAX_LIMIT)),
  }));

  serve('Admin', 'ProposePolicy', async (request, permission) => {
    const { content, reason, atOnce, base, forOverride } = request;
    requireReason(reason);
    if (base !== '') requireHash(base);
    const text = content.length === 0 ? undefined : content;
    const by = permission.caller.identity.spiffeId.id;
    const { value, leafIndex } = await change(
      permission,
      { ...(text && { policy: sha256Name(text) }), why: reason },
      () =>
        clusterPolicy?.propose(text, by, reason, atOnce, { base, forOverride }) ??
        policies().propose(text, by, reason, { base, forOverride }),
    );
    const { policyHash, approval, isApproved, differences, possibleGain, weakened } = value;
    return {
      policyHash,
      approval,
      approved: isApproved,
      possibleGain,
      weakened,
      differences: firstLines(differences),
      log: position(leafIndex),
    };
  });

  function proofTaker(secret: string): ActivationTerms['takeProof'] {
    if (secret === '') return undefined;
    return async (hashes) => {
      const directory = (await brokerFiles?.())?.stateDirectory;
      return directory !== undefined && takeOverrideProof(directory, hashes, secret);
    };
  }

  serve('Admin', 'ActivatePolicy', async (request, permission) => {
    const { policyHash, reason } = request;
    requireHash(policyHash);
    requireReason(reason);
    const rollout = rolloutOf(request);
    if (typeof rollout === 'object' && clusterPolicy === undefined)
      throw new Failure('REQUEST_INVALID', NOT_CLUSTERED);
    const by = permission.caller.identity.spiffeId.id;
    const before = policies().current.hash;
    const takeProof = proofTaker(request.override);
    const wasHeld = policies().isHeld === true;
    const { value, leafIndex } = await change<Awaited<ReturnType<ClusterPolicyControl['activate']>>>(
      permission,
      { policy: policyHash, why: reason },
      () =>
        clusterPolicy?.activate(policyHash, by, reason, rollout, permission.recheck, takeProof) ??
        policies().activate(policyHash, by, permission.recheck, { why: reason, takeProof }),
    );
    const gains = reportedGains(policies(), { before, after: value.hash }, 'operator');
    const unchanged = value.hash === before && value.stage === undefined && !wasHeld;
    const warning = unchanged ? '' : activationWarning();
    return {
      policyHash: value.hash,
      stage: value.stage,
      gains,
      unchanged,
      warning,
      log: position(leafIndex),
    };
  });

  serve('Admin', 'GetPolicyStage', () => {
    if (clusterPolicy === undefined) throw new Failure('REQUEST_INVALID', NOT_CLUSTERED);
    return { stage: clusterPolicy.stage() };
  });

  serve('Admin', 'AbortPolicyStage', async ({ reason }, permission) => {
    requireReason(reason);
    if (clusterPolicy === undefined) throw new Failure('REQUEST_INVALID', NOT_CLUSTERED);
    const { leafIndex } = await change(permission, { why: reason }, () =>
      clusterPolicy.abort(permission.caller.identity.spiffeId.id, reason),
    );
    return { stage: clusterPolicy.stage(), log: position(leafIndex) };
  });
}

function rolloutOf({ stages, atOnce }: ActivatePolicyRequest__Output): StagePlan | 'at-once' | undefined {
  if (!stages) return atOnce ? 'at-once' : undefined;
  const { steps, holdSeconds, minRequests, expectsDenials } = stages;
  if (atOnce)
    throw new Failure('REQUEST_INVALID', 'a policy is activated either in stages or at once, not both');
  if (
    steps.length === 0 ||
    steps.length > MAX_STEPS ||
    steps.some((count, i) => count <= (steps[i - 1] ?? 0))
  )
    throw new Failure(
      'REQUEST_INVALID',
      `stages must be 1 to ${MAX_STEPS} increasing broker counts, each at least 1`,
    );
  if (holdSeconds === 0 || holdSeconds > MAX_HOLD_SECONDS)
    throw new Failure('REQUEST_INVALID', 'the hold time of a rollout step must be between 1s and 1d');
  return { steps: [...steps], holdMs: holdSeconds * 1000, minRequests, expectsDenials };
}

function parseExplainRequest(
  ...asked: Parameters<typeof buildExplainQuery>
): ReturnType<typeof buildExplainQuery> {
  try {
    return buildExplainQuery(...asked);
  } catch (cause) {
    if (!(cause instanceof ExplainQueryError)) throw cause;
    throw new Failure('REQUEST_INVALID', cause.message, { cause });
  }
}

function sha256Name(bytes: Uint8Array): string {
  return `sha256:${createHash('sha256').update(bytes).digest('hex')}`;
}

export function requireHash(hash: string): void {
  if (!HASH.test(hash))
    throw new Failure('REQUEST_INVALID', 'a policy hash must be `sha256:` followed by 64 hex digits');
}
