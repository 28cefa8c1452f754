/** Proposes and activates a cluster's policy: as a restrictive change, all at once, or in stages. */

import { randomUUID } from 'node:crypto';
import { quorumForPolicyChange } from '../../../../policy/decide/governance.ts';
import type {
  ApprovalRequirement,
  ApprovalUse,
  ProposalApprovals,
} from '../../../approvals/request/approval-requirement.ts';
import { commandName } from '../../../common/command-hint.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { SerialWork } from '../../../common/serial-work.ts';
import { requireFeature, requireOfEveryMember } from '../../../state/cluster/features.ts';
import type {
  Activation,
  ActivationApproval,
  ActivationRecord,
  StagePlan,
} from '../../../state/tables/activation-rows.ts';
import type { ApprovalStore } from '../../../state/tables/approval-rows.ts';
import { firstDifferences } from '../activations.ts';
import { policyHash } from '../history.ts';
import { type PolicyProposal, rethrowAsInvalidRequest } from '../policy-holder.ts';
import { AT_ONCE, exceedsTenantView, findProposal, type PolicyApprovals } from '../proposal.ts';
import { compileInSlices } from '../reader.ts';
import type { VerifiedActivations } from './chain.ts';
import { compressPolicy } from './policy-compression.ts';
import { activeStage, type PolicyFollower, type PolicyFollowerOptions } from './policy-follower.ts';
import { withNextStage } from './staged-rollout.ts';

export interface ClusterPolicyChangesOptions extends PolicyFollowerOptions {
  /** Returns undefined until the approval service has started. */
  readonly approvals: () => PolicyApprovals | undefined;
  readonly votes: Pick<ApprovalStore, 'find' | 'votes'>;
}

/** If undefined, a restrictive change applies at once and any other change is rejected. */
export type Rollout = StagePlan | 'at-once' | undefined;

/** A stage that is shorter than this, or requires no traffic, needs the same approval as an immediate rollout. */
const LEAST_HOLD_MS = 60_000;
/** An attempt loses only to a change that succeeds, and each broker makes one tenant's change at a time. */
const MAX_AMEND_ATTEMPTS = 16;

/** The compare-and-swap lost to another activation. */
class ConcurrentActivation extends Failure {}

interface ActivationRequest {
  readonly by: string;
  readonly why: string;
  readonly rollout: Rollout;
  /** True for a tenant's change, which may not cancel another rollout. */
  readonly isAmendment: boolean;
}

interface Change {
  readonly differences: readonly string[];
  /** Why the change may be permissive, or undefined if it is provably restrictive. */
  readonly gain: string | undefined;
  readonly governed:
    | { readonly approvalRequirement: ApprovalRequirement; readonly approvals: ProposalApprovals }
    | undefined;
}

export class ClusterPolicyChanges {
  readonly #options: ClusterPolicyChangesOptions;
  readonly #follower: PolicyFollower;
  readonly #amendments = new SerialWork();

  constructor(options: ClusterPolicyChangesOptions, follower: PolicyFollower) {
    this.#options = options;
    this.#follower = follower;
  }

  /** @throws Failure REQUEST_INVALID listing every error in the policy; STATE_UNAVAILABLE */
  async propose(bytes: Uint8Array, by: string, why: string, skipStages: boolean): Promise<PolicyProposal> {
    const { active } = await this.#readChain();
    const hash = policyHash(bytes);
    if (hash === active.hash) throw new Failure('REQUEST_INVALID', 'this policy is already active');
    const { differences, gain, governed } = await this.#examine(bytes, active, by, { skipStages });
    const { id, isApproved } =
      (await governed?.approvals.requestApproval({ ...governed.approvalRequirement, why })) ??
      NO_APPROVAL_NEEDED;
    await this.#options.store.propose(await compressPolicy(bytes));
    return { policyHash: hash, differences, approval: id, isApproved, possibleGain: gain };
  }

  /** Resolves once the policy is active here or its staged rollout has started. @throws Failure */
  async activate(bytes: Uint8Array, by: string, why: string, rollout: Rollout): Promise<Activation> {
    return this.#activate(await this.#readChain(), bytes, { by, why, rollout, isAmendment: false });
  }

  /**
   * Activates the edited policy at once. After a concurrent activation it calls `edit` again with the new policy, which
   * this broker then enforces. An approval binds both hashes, so under `governance` that attempt needs a new one.
   */
  amend(edit: (active: Uint8Array) => Uint8Array, by: string, why: string): Promise<Activation> {
    return this.#amendments.enqueue(async () => {
      for (let attempt = 0; attempt < MAX_AMEND_ATTEMPTS; attempt++) {
        const activation = await this.#tryAmend(edit, by, why);
        if (activation !== undefined) return activation;
      }
      throw new Failure('BUSY', 'other policy changes keep coming first, so nothing was changed');
    });
  }

  /** Returns undefined if another activation came first. */
  async #tryAmend(
    edit: (active: Uint8Array) => Uint8Array,
    by: string,
    why: string,
  ): Promise<Activation | undefined> {
    const verifiedActivations = await this.#readChain();
    const { latest, active } = verifiedActivations;
    refuseDuringStage(latest);
    const text = await this.#options.texts.activated(active.hash);
    // `edit` authorises the caller by this broker's policy, so that must be the one that it edits.
    if (this.#options.holder.current.hash !== active.hash) {
      await this.#follower.catchUp().catch((cause: unknown) => {
        throw new Failure('CONFLICT', "this broker cannot enforce the cluster's policy", { cause });
      });
      return undefined;
    }
    const request = { by, why, rollout: 'at-once', isAmendment: true } as const;
    try {
      return await this.#activate(verifiedActivations, edit(text), request);
    } catch (error) {
      if (error instanceof ConcurrentActivation) return undefined;
      throw error;
    }
  }

  async #activate(
    { latest, active, rejectionReason }: VerifiedActivations,
    bytes: Uint8Array,
    request: ActivationRequest,
  ): Promise<Activation> {
    const { by, why, rollout, isAmendment } = request;
    const hash = policyHash(bytes);
    if (hash === active.hash && rejectionReason === undefined) {
      refuseDuringStage(latest);
      return active;
    }
    const countsAsImmediate =
      typeof rollout !== 'object' || rollout.holdMs < LEAST_HOLD_MS || rollout.minRequests === 0;
    const { differences, gain, governed } = await this.#examine(bytes, active, by, {
      skipStages: countsAsImmediate,
      isActivation: true,
    });
    const chosen = rollout ?? (gain === undefined ? 'at-once' : undefined);
    if (chosen === undefined)
      throw new Failure(
        'REQUEST_INVALID',
        `this policy may grant new access (${gain}), so it needs a staged rollout: pass --stage 1,all, or --at-once`,
      );
    const plan = chosen === 'at-once' ? undefined : chosen;
    const way = plan !== undefined ? 'staged' : gain === undefined ? 'narrower' : 'at-once';
    const overtakes = way === 'narrower' && !isAmendment;
    if (!overtakes) refuseDuringStage(latest);
    if (way === 'staged' && !this.#options.cluster.peers().some(({ isLive }) => isLive))
      throw new Failure(
        'CONFLICT',
        'no other broker is running to compare a stage with: start one, or pass --at-once',
      );
    const { origin } = this.#options.cluster;
    const asked = { id: randomUUID(), hash, before: active.hash, way, by, why, origin } as const;
    const approval = await governed?.approvals.take(governed.approvalRequirement);
    let activation: Activation;
    try {
      const agreement = approval && (await this.#agreement(approval.id, governed!.approvalRequirement));
      activation = { ...asked, ...firstDifferences(differences), agreement };
      // Do not publish an activation that the other brokers would reject.
      const lack = await this.#options.chain.rejectionReason(active, activation, latest.number + 1);
      if (lack !== undefined) throw new Failure('CONFLICT', lack);
      if (approval !== undefined) this.#follower.approvals.set(activation.id, approval);
      await this.#commit(latest.inForce, activation, { plan, overtakes, bytes, approval });
    } catch (error) {
      if (error instanceof Failure && error.performed === 'no') await approval?.release();
      else approval?.keep();
      throw error;
    }
    approval?.keep();
    await this.#follower.catchUp().catch((cause: unknown) => {
      const message = `the cluster has activated the policy, but this broker does not enforce it yet: ${commandName('status')} shows why`;
      throw new Failure('STATE_UNAVAILABLE', message, { performed: 'yes', cause });
    });
    return activation;
  }

  async #readChain(): Promise<VerifiedActivations> {
    await this.#options.store.freshNumber();
    return this.#options.chain.read();
  }

  async #examine(
    bytes: Uint8Array,
    active: Activation,
    by: string,
    { skipStages, isActivation }: { readonly skipStages: boolean; readonly isActivation?: true },
  ): Promise<Change> {
    const { texts, chain, holder } = this.#options;
    const hash = policyHash(bytes);
    const reading = await holder.examine(bytes, await texts.activated(active.hash));
    await compileInSlices(reading.loaded, hash).catch(rethrowAsInvalidRequest);
    // An older broker cannot load a policy with these settings.
    for (const { retire, rotation } of reading.loaded.keys) {
      if (retire !== undefined) requireFeature(this.#options.cluster, 'retire');
      if (rotation.spread !== undefined) requireFeature(this.#options.cluster, 'rotation.spread');
    }
    // Only for a new term, so that a member that has not started yet never blocks other changes.
    for (const term of reading.introduced ?? []) requireOfEveryMember(this.#options.cluster, term);
    if (!reading.isCompared)
      throw new Failure('CONFLICT', 'this broker cannot read the active policy: use another broker');
    const { differences, possibleGain: gain } = reading;
    const allowance = quorumForPolicyChange(await chain.policy(active.hash), { hash });
    if (allowance === undefined) return { differences, gain, governed: undefined };
    const approvals = this.#options.approvals();
    if (approvals === undefined) throw new Failure('BUSY', 'approvals cannot be looked up now');
    const isAtOnce = gain !== undefined && skipStages;
    const shown = isAtOnce ? [AT_ONCE, ...differences] : differences;
    const isForApproversOnly = exceedsTenantView(holder.current, by, reading);
    const change = {
      by,
      before: active.hash,
      after: hash,
      differences: shown,
      allowance,
      isForApproversOnly,
    };
    // Approvers who allow a change without stages also allow its activation with them.
    const otherwise = isActivation || gain === undefined ? 'any' : 'staged';
    const approvalRequirement = await findProposal(change, isAtOnce ? 'at-once' : otherwise, approvals);
    return { differences: shown, gain, governed: { approvalRequirement, approvals } };
  }

  async #agreement(id: string, { attachment }: ApprovalRequirement): Promise<ActivationApproval> {
    const { votes: rows } = this.#options;
    const act = (await rows.find(id))?.act ?? '';
    const votes = (await rows.votes([id])).map(({ approver, key, signature }) => ({
      approver,
      key,
      signature,
    }));
    // Use base64, because truncation may have split a character.
    return { id, act, votes, attached: attachment && Buffer.from(attachment).toString('base64') };
  }

  /** Commits with compare-and-swap, retrying as long as only the rollout's progress has changed. */
  async #commit(
    seen: Activation,
    activation: Activation,
    how: {
      readonly plan: StagePlan | undefined;
      readonly overtakes: boolean;
      readonly bytes: Uint8Array;
      readonly approval: ApprovalUse | undefined;
    },
  ): Promise<void> {
    const { plan, overtakes, bytes, approval } = how;
    const { store } = this.#options;
    const text = await compressPolicy(bytes);
    for (let isDone = false; !isDone; ) {
      const latest = (await store.from(await store.number())).at(-1)!;
      const { id, hash, by, origin } = latest.inForce;
      if (id !== seen.id) {
        throw new ConcurrentActivation(
          'CONFLICT',
          `${by} has activated ${hash} at ${origin} in the meantime: that policy is now active`,
        );
      }
      if (!overtakes) refuseDuringStage(latest);
      const rejectionReason = approval?.rejectionReason();
      if (rejectionReason !== undefined) throw rejectionReason;
      isDone = await store.change(changed(latest, activation, plan), text);
    }
  }
}

const NO_APPROVAL_NEEDED = { id: '', isApproved: true } as const;

function changed(
  latest: ActivationRecord,
  activation: Activation,
  plan: StagePlan | undefined,
): ActivationRecord {
  if (plan !== undefined)
    return withNextStage(latest, { activation, plan, step: 0, brokers: [], finding: '' });
  const stage = activeStage(latest);
  if (stage === undefined) return { ...latest, number: latest.number + 1, inForce: activation };
  const finding = `by the narrower policy ${activation.hash}`;
  return { ...withNextStage(latest, { ...stage, outcome: 'overtaken', finding }), inForce: activation };
}

function refuseDuringStage(latest: ActivationRecord): void {
  const staged = activeStage(latest)?.activation;
  if (staged !== undefined)
    throw new Failure(
      'CONFLICT',
      `${latest.inForce.hash} is active, and ${staged.by} is staging ${staged.hash}: wait for the rollout to finish, or cancel it with ${commandName('policy abort')}`,
    );
}
