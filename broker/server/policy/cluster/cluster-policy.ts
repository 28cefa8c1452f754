/**
 * Manages a cluster member's policy. Each broker verifies, stores and audits an activation before enforcing it.
 * Policy files have no effect, except the first broker's when the cluster is created.
 */

import { randomUUID } from 'node:crypto';
import {
  type ActivationTerms,
  EditConflict,
  type PolicyProposal,
  type ProposalTerms,
} from '../../../api/control/policy-service.ts';
import { commandName } from '../../../base/command-hint.ts';
import type { Alarm } from '../../../common/alarms/alarm.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Reason } from '../../../proto/reasons.ts';
import { StateError } from '../../../state/sqlite/database.ts';
import type { PendingProposal } from '../../../state/tables/activation-rows.ts';
import type { PolicyCursorRows } from '../../../state/tables/policy-cursor-rows.ts';
import type { PolicyStore } from '../../../state/tables/policy-rows.ts';
import type { PolicyHolder, SharedStart } from '../policy-holder.ts';
import { rethrowAsInvalidRequest } from '../policy-pipeline.ts';
import { ActivationChain } from './chain.ts';
import { ClusterPolicyChanges, type ClusterPolicyChangesOptions, type Rollout } from './policy-changes.ts';
import { compressPolicy } from './policy-compression.ts';
import { activationNoteOf, activeStage, PolicyFollower } from './policy-follower.ts';
import { PolicyTexts, type PolicyTextsOptions } from './policy-texts.ts';
import { notEnforcingAlarm, stageAlarm } from './rollout-alarms.ts';
import { StagedRollout, type StageView } from './staged-rollout.ts';

interface ClusterPolicyOptions
  extends Omit<ClusterPolicyChangesOptions, 'texts' | 'chain' | 'holder'>,
    PolicyTextsOptions {
  readonly followed: PolicyCursorRows;
  readonly known: PolicyStore;
  /** True if this broker's policy initialises a cluster that has none. */
  readonly isFounder: boolean;
  /** @param shared if undefined, the holder opens as on a standalone broker */
  readonly openHolder: (shared: SharedStart | undefined) => Promise<PolicyHolder>;
}

/** Excluded from rollout traffic, because these methods exercise no rule. */
const READS: ReadonlySet<string> = new Set([
  'GetPublicKey',
  'ListKeys',
  'WatchKeys',
  'GetReceipt',
  'GetTrail',
  'ConfirmKeyVersion',
  'ListOwnApprovals',
  'WithdrawOwnApproval',
]);
const TENANT_CONFLICT_MESSAGE =
  'another policy change is in progress, or not every broker supports this file yet: try again later; freezes still work';
/** How long to wait for a founding broker that started at the same time. */
const FOUNDING_MS = 60_000;

export class ClusterPolicy implements AsyncDisposable {
  readonly holder: PolicyHolder;
  readonly #options: ClusterPolicyChangesOptions;
  readonly #follower: PolicyFollower;
  readonly #changing: ClusterPolicyChanges;
  readonly #staging: StagedRollout;

  private constructor(options: ClusterPolicyChangesOptions, follower: PolicyFollower) {
    this.holder = options.holder;
    this.#options = options;
    this.#follower = follower;
    this.#changing = new ClusterPolicyChanges(options, follower);
    this.#staging = new StagedRollout(options, follower);
  }

  /** Works without the database unless the cluster has no policy yet. @throws StateError, PolicyError, AuditError */
  static async open(options: ClusterPolicyOptions): Promise<ClusterPolicy> {
    const { store, followed, known, openHolder } = options;
    let holder = (await store.number()) === 0 ? await found(options) : undefined;
    const own = (await known.known()).active;
    await using opening = new AsyncDisposableStack();
    const texts = opening.use(new PolicyTexts(options));
    const chain = await ActivationChain.open(store, followed, own);
    chain.textOf = (hash) => texts.activated(hash);
    const verifiedActivations = await chain.read();
    const { active, latest } = verifiedActivations;
    holder ??= await openHolder({
      bytes: await texts.activated(active.hash),
      note: activationNoteOf(active, latest, own?.hash),
    });
    const parts = { ...options, texts, chain, holder };
    chain.activePolicy = () => parts.holder.current;
    const follower = new PolicyFollower(parts, verifiedActivations);
    await follower.start();
    opening.move();
    return new ClusterPolicy(parts, follower);
  }

  /** False while this broker enforces a staged policy, or has not applied the active one yet. */
  get enforcesActivePolicy(): boolean {
    return this.holder.current.hash === this.#follower.verifiedActivations.active.hash;
  }

  /** Counts the outcome of a `KeyUse` request towards the current staged rollout. */
  count(method: string, reason: Reason | undefined, milliseconds: number): void {
    const { canary } = this.#follower;
    if (canary !== undefined && !READS.has(method)) canary.count(reason, milliseconds);
  }

  /**
   * Reads a policy activated or proposed on any broker. An empty hash selects this broker's active policy.
   * @throws Failure REQUEST_INVALID if it was activated, but no running broker has its text
   */
  async read(hash: string): Promise<Uint8Array | undefined> {
    const { texts, store } = this.#options;
    const bytes = await texts.find(hash === '' ? this.holder.current.hash : hash);
    if (bytes !== undefined || !(await store.wasActivated(hash))) return bytes;
    throw new Failure(
      'REQUEST_INVALID',
      `this policy was activated earlier, but no running broker could supply its text: start a member from that time, or take the file from the policies directory of a backup and submit it with ${commandName('policy propose')}`,
    );
  }

  /** @param content defaults to this broker's policy file */
  async propose(
    content: Uint8Array | undefined,
    by: string,
    why: string,
    skipStages: boolean,
    terms: ProposalTerms = {},
  ): Promise<PolicyProposal> {
    const bytes = content ?? (await this.holder.readFile());
    return this.#changing.propose({ ...terms, bytes, by, why, skipStages });
  }

  pendingProposal(hash: string): Promise<PendingProposal | undefined> {
    return this.#options.store.pendingProposal(hash);
  }

  /** @returns the hash, and `stage` if a staged rollout has started */
  async activate(
    hash: string,
    by: string,
    why: string,
    rollout: Rollout,
    recheck?: () => void,
    takeProof?: ActivationTerms['takeProof'],
  ): Promise<{ readonly hash: string; readonly stage: StageView | undefined }> {
    await this.#options.store.freshNumber();
    const bytes = await this.read(hash);
    if (bytes === undefined)
      throw new Failure(
        'REQUEST_INVALID',
        `no policy with this hash was ever activated or proposed: submit one to the cluster with ${commandName('policy propose')}`,
      );
    const { id } = await this.#changing
      .activate(bytes, { by, why, recheck, takeProof }, rollout)
      .catch(rethrowAsInvalidRequest);
    if (hash === this.holder.current.hash) await this.holder.confirm();
    const stage = this.stage();
    return { hash, stage: stage?.id === id && stage.state !== 'completed' ? stage : undefined };
  }

  /** Applies a tenant's edit. Conflict errors are generic, so that tenants learn nothing about other changes. */
  async amend(
    edit: (active: Uint8Array) => Uint8Array,
    by: string,
    why: string,
    recheck?: () => void,
  ): Promise<{ readonly hash: string }> {
    try {
      const { hash } = await this.#changing.amend(edit, { by, why, recheck });
      return { hash };
    } catch (cause) {
      if (!(cause instanceof Failure) || cause instanceof EditConflict) throw cause;
      throw cause.reason === 'CONFLICT'
        ? new Failure('CONFLICT', TENANT_CONFLICT_MESSAGE, { because: 'setting-conflict', cause })
        : cause;
    }
  }

  stage(): StageView | undefined {
    return this.#staging.view();
  }

  abort(by: string, why: string): Promise<void> {
    return this.#staging.abort(by, why);
  }

  alarms(now = Date.now()): Alarm[] {
    const { notEnforcingReason, verifiedActivations } = this.#follower;
    const found: Alarm[] = [];
    if (notEnforcingReason !== undefined) found.push(notEnforcingAlarm(notEnforcingReason));
    const stage = activeStage(verifiedActivations.latest);
    if (stage !== undefined) found.push(stageAlarm(stage, now));
    return found;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#staging.close();
    await this.#options.texts[Symbol.asyncDispose]();
    await this.#follower.close();
  }
}

/** Initialises the cluster's policy, or waits for the founding broker to do so and returns undefined. */
async function found(options: ClusterPolicyOptions): Promise<PolicyHolder | undefined> {
  const { cluster, store, isFounder, openHolder } = options;
  if (!isFounder) {
    const { promise, resolve } = Promise.withResolvers<void>();
    using waiting = new DisposableStack();
    waiting.adopt(setTimeout(resolve, FOUNDING_MS), clearTimeout);
    waiting.use(cluster.watch(() => void store.number().then((number) => number > 0 && resolve(), resolve)));
    await promise;
    if ((await store.number()) > 0) return undefined;
    throw new StateError(
      'the cluster has no policy yet: start the first broker in cluster.members, which supplies it',
    );
  }
  const holder = await openHolder(undefined);
  const text = await compressPolicy((await holder.read(''))!);
  const first = { id: randomUUID(), hash: text.hash, before: '', by: '', why: '', origin: cluster.origin };
  const lastingOverlaps = holder.overlaps.mark;
  await store.found(
    { ...first, way: 'founded', differences: [], furtherDifferences: 0, lastingOverlaps },
    text,
  );
  return holder;
}
