/** Commits the policy pipeline's changes to a cluster: as a restrictive change, all at once, or in stages. */

import { randomUUID } from 'node:crypto';
import type { PolicyProposal, ProposalTerms } from '../../../api/control/policy-service.ts';
import type { ChangeApprovals, Clearance } from '../../../approvals/governed-change.ts';
import { commandName, lastmile } from '../../../base/command-hint.ts';
import { SerialWork } from '../../../base/serial-work.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { membersWithout, requireCapability } from '../../../state/capabilities/members.ts';
import {
  type Activation,
  type ActivationRecord,
  proposalName,
  type StagePlan,
} from '../../../state/tables/activation-rows.ts';
import type { ApprovalStore } from '../../../state/tables/approval-rows.ts';
import { firstDifferences } from '../activations.ts';
import { policyHash } from '../history.ts';
import {
  activatePolicy,
  type PolicyChange,
  type PolicyRequest,
  type PolicyTarget,
  proposePolicy,
  requireCurrentBase,
} from '../policy-pipeline.ts';
import type { PolicyReadResult } from '../reader.ts';
import { signedApproval } from './approval-check.ts';
import type { VerifiedActivations } from './chain.ts';
import { compressPolicy } from './policy-compression.ts';
import { activeStage, type PolicyFollower, type PolicyFollowerOptions } from './policy-follower.ts';
import { withNextStage } from './staged-rollout.ts';

export interface ClusterPolicyChangesOptions extends PolicyFollowerOptions {
  /** Returns undefined until the approval service has started. */
  readonly approvals: () => ChangeApprovals | undefined;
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

interface Requester extends Pick<PolicyRequest, 'by' | 'author' | 'recheck' | 'takeProof'> {
  readonly why: string;
}

interface ActivationRequest extends Requester {
  readonly rollout: Rollout;
  /** True for a tenant's change, which may not cancel another rollout. */
  readonly isAmendment: boolean;
}

export class ClusterPolicyChanges {
  readonly #options: ClusterPolicyChangesOptions;
  readonly #follower: PolicyFollower;
  readonly #amendments = new SerialWork();

  constructor(options: ClusterPolicyChangesOptions, follower: PolicyFollower) {
    this.#options = options;
    this.#follower = follower;
    const keepsOverlaps = (): boolean => membersWithout(options.cluster, 'tenant overlaps').length > 0;
    options.holder.keepsOverlaps = keepsOverlaps;
  }

  /** @throws Failure REQUEST_INVALID listing every error in the policy; STATE_UNAVAILABLE */
  async propose(request: PolicyRequest & ProposalTerms): Promise<PolicyProposal> {
    return proposePolicy(await this.#target(await this.#readChain()), request);
  }

  /** Resolves once the policy is active here or its staged rollout has started. @throws PolicyError, Failure */
  async activate(bytes: Uint8Array, requester: Requester, rollout: Rollout): Promise<Activation> {
    const seen = await this.#readChain();
    const pending = await this.#options.store.pendingProposal(policyHash(bytes));
    requireCurrentBase(pending?.base, seen.active.hash);
    return this.#activate(seen, bytes, { ...requester, author: pending?.by, rollout, isAmendment: false });
  }

  /**
   * Activates the edited policy at once. After a concurrent activation it calls `edit` again with the new policy, which
   * this broker then enforces. An approval binds both hashes, so that attempt needs a new one.
   */
  amend(edit: (active: Uint8Array) => Uint8Array, requester: Requester): Promise<Activation> {
    return this.#amendments.enqueue(async () => {
      for (let attempt = 0; attempt < MAX_AMEND_ATTEMPTS; attempt++) {
        const activation = await this.#tryAmend(edit, requester);
        if (activation !== undefined) return activation;
      }
      throw new Failure('BUSY', 'other policy changes keep coming first, so nothing was changed', {
        because: 'changed-concurrently',
      });
    });
  }

  /** Returns undefined if another activation came first. */
  async #tryAmend(
    edit: (active: Uint8Array) => Uint8Array,
    requester: Requester,
  ): Promise<Activation | undefined> {
    const verifiedActivations = await this.#readChain();
    const { latest, active } = verifiedActivations;
    refuseDuringStage(latest);
    const text = await this.#options.texts.activated(active.hash);
    // `edit` authorises the caller by this broker's policy, so that must be the one that it edits.
    if (this.#options.holder.current.hash !== active.hash) {
      await this.#follower.catchUp().catch((cause: unknown) => {
        throw cannotEnforce(cause);
      });
      return undefined;
    }
    const request = { ...requester, rollout: 'at-once', isAmendment: true } as const;
    try {
      return await this.#activate(verifiedActivations, edit(text), request);
    } catch (error) {
      if (error instanceof ConcurrentActivation) return undefined;
      throw error;
    }
  }

  async #activate(
    seen: VerifiedActivations,
    bytes: Uint8Array,
    request: ActivationRequest,
  ): Promise<Activation> {
    const { latest, active, rejectionReason } = seen;
    const { by, author, why, rollout, recheck, takeProof } = request;
    if (policyHash(bytes) === active.hash && rejectionReason === undefined) {
      refuseDuringStage(latest);
      return active;
    }
    const skipStages =
      typeof rollout !== 'object' || rollout.holdMs < LEAST_HOLD_MS || rollout.minRequests === 0;
    const activation = await activatePolicy(
      await this.#target(seen),
      { bytes, by, author, why, skipStages, recheck, takeProof },
      (change) => this.#prepare(seen, change, request),
    );
    await this.#follower.catchUp().catch((cause: unknown) => {
      const message = `the cluster has activated the policy, but this broker does not enforce it yet: ${commandName('status')} shows why`;
      throw new Failure('STATE_UNAVAILABLE', message, { because: 'state-syncing', performed: 'yes', cause });
    });
    return activation;
  }

  /** Chooses the rollout, and returns its commit. */
  #prepare(
    { latest, active }: VerifiedActivations,
    change: PolicyChange,
    { by, why, rollout, isAmendment }: ActivationRequest,
  ): (clearance: Clearance) => Promise<Activation> {
    const { bytes, policy, differences, requirement, possibleGain: gain } = change;
    const { lastingOverlaps, counts, weakening } = change;
    const atOnce = lastmile`policy activate --hash ${policy.hash} --at-once --reason '…'`;
    const chosen = rollout ?? (gain === undefined ? 'at-once' : undefined);
    if (chosen === undefined) {
      throw new Failure(
        'REQUEST_INVALID',
        `this policy may grant new access (${gain}), so it needs a staged rollout: run ${lastmile`policy activate --hash ${policy.hash} --stage 1,all --reason '…'`}, or skip the stages with ${atOnce}`,
      );
    }
    const plan = chosen === 'at-once' ? undefined : chosen;
    const way = plan !== undefined ? 'staged' : gain === undefined ? 'narrower' : 'at-once';
    const overtakes = way === 'narrower' && !isAmendment;
    if (!overtakes) refuseDuringStage(latest);
    if (way === 'staged' && !this.#options.cluster.peers().some(({ isLive }) => isLive)) {
      throw new Failure(
        'CONFLICT',
        `no other broker is running to compare a stage with: start one, or run ${atOnce}`,
        { because: 'member-silent' },
      );
    }
    const { origin } = this.#options.cluster;
    const asked = { id: randomUUID(), hash: policy.hash, before: active.hash, way, by, why, origin } as const;
    // Use base64, because truncation may have split a character.
    const attached = requirement?.attachment && Buffer.from(requirement.attachment).toString('base64');
    return async (clearance) => {
      const { approval, recheck } = clearance;
      const signed = await signedApproval(this.#options.votes, clearance);
      const agreement = signed && { ...signed, attached };
      const activation = {
        ...asked,
        ...firstDifferences(differences),
        agreement,
        lastingOverlaps,
        weakening,
      };
      // Do not publish an activation that the other brokers would reject.
      const lack = await this.#options.chain.rejectionReason(active, activation, latest.number + 1);
      if (lack !== undefined) throw new Failure('CONFLICT', lack, { because: 'change-rejected' });
      if (approval !== undefined) this.#follower.approvals.set(activation.id, approval);
      await this.#options.holder.counts?.keep(counts);
      await this.#commit(latest.inForce, activation, { plan, overtakes, bytes, recheck });
      return activation;
    };
  }

  async #readChain(): Promise<VerifiedActivations> {
    await this.#options.store.freshNumber();
    return this.#options.chain.read();
  }

  async #target({ active, latest, number }: VerifiedActivations): Promise<PolicyTarget> {
    const { chain, holder, approvals } = this.#options;
    // A broker that lags would close its own request as outdated. `status` reports a failure.
    if (holder.baseHash !== active.hash) await Promise.allSettled([this.#follower.catchUp()]);
    return {
      active: await chain.policy(active.hash),
      enforced: holder.current,
      approvals: approvals(),
      isAtomic: false,
      read: (bytes) => this.#read(bytes, active),
      keepProposed: (bytes, by) => this.#keepProposed(bytes, number, by),
      requireSettled: () => {
        refuseDuringStage(latest);
        if (holder.current.hash !== active.hash) throw cannotEnforce();
      },
    };
  }

  async #keepProposed(bytes: Uint8Array, number: number, by: string): Promise<void> {
    const { cluster, store } = this.#options;
    const { hash, packed } = await compressPolicy(bytes);
    // The previous release finds a proposal only under its hash.
    if (membersWithout(cluster, 'bound proposals').length > 0) await store.propose({ hash, packed });
    await store.propose({ hash: proposalName(hash, number, by), packed });
  }

  async #read(bytes: Uint8Array, { hash, lastingOverlaps }: Activation): Promise<PolicyReadResult> {
    const { texts, holder } = this.#options;
    const reading = await holder.examine(bytes, await texts.activated(hash), { lastingOverlaps });
    if (reading.loaded.issues.length > 0) return reading;
    // Only for a new term, so that a member that has not started yet never blocks other changes.
    for (const term of reading.introduced ?? []) requireCapability(this.#options.cluster, term);
    if (!reading.isCompared) {
      throw new Failure('CONFLICT', 'this broker cannot read the active policy: use another broker', {
        because: 'policy-unavailable',
      });
    }
    return reading;
  }

  /** Commits with compare-and-swap, retrying as long as only the rollout's progress has changed. */
  async #commit(
    seen: Activation,
    activation: Activation,
    how: {
      readonly plan: StagePlan | undefined;
      readonly overtakes: boolean;
      readonly bytes: Uint8Array;
      readonly recheck: () => void;
    },
  ): Promise<void> {
    const { plan, overtakes, bytes, recheck } = how;
    const { store } = this.#options;
    const text = await compressPolicy(bytes);
    for (let isDone = false; !isDone;) {
      const latest = (await store.from(await store.number())).at(-1)!;
      const { id, hash, by, origin } = latest.inForce;
      if (id !== seen.id) {
        throw new ConcurrentActivation(
          'CONFLICT',
          `${by} has activated ${hash} at ${origin} in the meantime: that policy is now active`,
          { because: 'changed-concurrently' },
        );
      }
      if (!overtakes) refuseDuringStage(latest);
      recheck();
      isDone = await store.change(changed(latest, activation, plan), text);
    }
  }
}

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

function cannotEnforce(cause?: unknown): Failure {
  return new Failure('CONFLICT', "this broker cannot enforce the cluster's policy", {
    because: 'policy-unavailable',
    cause,
  });
}

function refuseDuringStage(latest: ActivationRecord): void {
  const staged = activeStage(latest)?.activation;
  if (staged !== undefined) {
    throw new Failure(
      'CONFLICT',
      `${latest.inForce.hash} is active, and ${staged.by} is staging ${staged.hash}: wait for the rollout to finish, or cancel it with ${commandName('policy abort')}`,
      { because: 'change-in-progress' },
    );
  }
}
