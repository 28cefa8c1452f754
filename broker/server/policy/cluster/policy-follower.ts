/** Keeps this broker's active policy in sync with the policy that the cluster has activated or staged on it. */

import { setTimeout as sleep } from 'node:timers/promises';
import { SerialWork } from '../../../base/serial-work.ts';
import { messageOf } from '../../../base/unknown.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import type { Cluster } from '../../../state/cluster/cluster.ts';
import {
  type Activation,
  type ActivationRecord,
  ActivationRows,
  type ActivationStore,
  type Stage,
} from '../../../state/tables/activation-rows.ts';
import type { ActivationNote, PolicyLog } from '../activations.ts';
import { withOverlaps } from '../overlap-mark.ts';
import type { PolicyHolder } from '../policy-holder.ts';
import { compileInSlices, compileWhileServing } from '../reader.ts';
import { CanaryRun, simulateRecentRequests } from './canary.ts';
import type { ActivationChain, VerifiedActivations } from './chain.ts';
import type { PolicyTexts } from './policy-texts.ts';

export interface PolicyFollowerOptions {
  readonly cluster: Cluster;
  readonly store: ActivationStore;
  readonly texts: PolicyTexts;
  readonly chain: ActivationChain;
  readonly holder: PolicyHolder;
  readonly audit: PolicyLog & { readonly size: number };
  /** Monotonic milliseconds. */
  readonly now: () => number;
  readonly log: Log;
}

export const STAGE_REPORT = 'policyStage';
/** After losing contact for this long, a canary rolls back by itself, and the others roll back without it. */
export const SILENCE_TIMEOUT_MS = 10_000;
/** `Cluster.catchUp` waits no longer than this for a large policy to load. */
const LOAD_MS = 500;
const RETRY_MS = 2000;
const LOADING = 'the activated policy is still loading';
const STAGE_ENTRY = { kind: 'policy', subject: 'lastmile', operation: 'stage', decision: 'allow' } as const;

export function activeStage({ stage }: ActivationRecord): Stage | undefined {
  return stage?.outcome === undefined ? stage : undefined;
}

/** @param own hash of this broker's active policy */
export function activationNoteOf(
  activation: Activation,
  { stage }: ActivationRecord,
  own: string | undefined,
): ActivationNote {
  const { by, why, way, origin, agreement, differences, furtherDifferences, lastingOverlaps } = activation;
  const isBack =
    stage !== undefined && own === stage.activation.hash && activation.hash === stage.activation.before;
  if (isBack) {
    return { by: 'lastmile', differences: [], lastingOverlaps, cluster: { way: 'went-back', origin } };
  }
  return {
    by,
    lastingOverlaps,
    weakening: activation.weakening,
    // The differences are relative to the previous policy, which a broker that was offline may have skipped.
    ...(activation.before === own ? { differences, furtherDifferences } : { differences: [] }),
    cluster: { way, origin, why, ...(agreement === undefined ? {} : { approvalId: agreement.id }) },
  };
}

export class PolicyFollower {
  readonly #options: PolicyFollowerOptions;
  readonly #ended = new AbortController();
  verifiedActivations: VerifiedActivations;
  canary: CanaryRun | undefined;
  /** Why this broker is not enforcing the cluster's policy, or undefined if it is. */
  notEnforcingReason: string | undefined;
  /** Approvals for activations requested on this broker, by activation ID. Each is cited in one audit entry. */
  readonly approvals = new Map<string, NonNullable<ActivationNote['approval']>>();
  readonly #syncing = new SerialWork();
  readonly #preparing = new SerialWork();
  /** Number of queued or running sync operations. */
  #open = 0;
  /** The open syncs for other brokers' changes, by the number of the latest change when each was queued. */
  readonly #syncsByChange = new Map<number, Promise<void>>();
  #retryAt = 0;
  #listening: Disposable | undefined;
  /** Number of the last change whose rollout progress has been audited. */
  #recorded: number;
  #recordedStage: string;

  constructor(options: PolicyFollowerOptions, verifiedActivations: VerifiedActivations) {
    this.#options = options;
    this.verifiedActivations = verifiedActivations;
    this.#recorded = verifiedActivations.latest.number;
    this.#recordedStage = stagePosition(verifiedActivations.latest.stage);
  }

  /** @throws if this broker cannot enforce the cluster's policy */
  async start(): Promise<void> {
    const stage = activeStage(this.verifiedActivations.latest);
    // The staged policy may have caused a crash, and the traffic counters are lost.
    if (stage?.brokers.includes(this.#options.cluster.origin) === true)
      this.#canaryOf(stage).fault = 'was restarted during the stage';
    await this.#enqueueSync();
    this.#listen();
  }

  /** Syncs after a local change, for which the cluster sends no notification. */
  async catchUp(): Promise<void> {
    try {
      await this.#enqueueSync();
    } catch (error) {
      // Resubscribe to trigger retries. The replica's staleness grows until one succeeds.
      this.#listen();
      throw error;
    } finally {
      this.#options.cluster.announce();
    }
  }

  /** Rolls this broker back to the previous policy and reports `fault` until the rollout ends. */
  abortCanary(canary: CanaryRun, fault: string): void {
    if (canary.fault !== undefined || this.#ended.signal.aborted) return;
    canary.fault = fault;
    this.#options.log('warn', 'staged policy rolled back on this broker', { why: fault });
    // Failures are reported through `notEnforcingReason`.
    void Promise.allSettled([this.catchUp()]);
  }

  async close(): Promise<void> {
    this.#ended.abort();
    this.#listening?.[Symbol.dispose]();
    await Promise.all([this.#syncing.settled(), this.#preparing.settled()]);
  }

  #listen(): void {
    this.#listening?.[Symbol.dispose]();
    if (this.#ended.signal.aborted) return;
    const { cluster, store } = this.#options;
    this.#listening = cluster.follow(ActivationRows, async () => {
      const number = await store.number();
      const isSame = number === this.verifiedActivations.latest.number && this.#open === 0;
      if (isSame && this.notEnforcingReason === undefined) return;
      if (isSame && performance.now() < this.#retryAt) throw new Error(this.notEnforcingReason);
      const done = new AbortController();
      const turn = this.#syncTo(number).finally(() => done.abort());
      const isLate = sleep(LOAD_MS, true, { signal: done.signal }).catch(() => false);
      if (await Promise.race([turn, isLate])) throw new Error(LOADING);
      await turn;
    });
  }

  /** A retry joins the sync that it started. If it queued another, a slow broker would never be without one. */
  #syncTo(number: number): Promise<void> {
    const running = this.#syncsByChange.get(number);
    if (running !== undefined) return running;
    if (this.#open > 1) throw new Error(LOADING);
    const sync = this.#enqueueSync().finally(() => this.#syncsByChange.delete(number));
    this.#syncsByChange.set(number, sync);
    return sync;
  }

  #enqueueSync(): Promise<void> {
    this.#open++;
    return this.#syncing.enqueue(async () => {
      try {
        if (!this.#ended.signal.aborted) await this.#sync();
        this.notEnforcingReason = undefined;
      } catch (error) {
        this.notEnforcingReason = messageOf(error);
        this.#retryAt = performance.now() + RETRY_MS;
        throw error;
      } finally {
        this.#open--;
      }
    });
  }

  async #sync(): Promise<void> {
    const { cluster, store, texts, chain, holder } = this.#options;
    const verifiedActivations = await chain.read();
    const { latest, active, rejectionReason } = verifiedActivations;
    const stage = rejectionReason === undefined ? activeStage(latest) : undefined;
    const canary = stage && this.#canaryOf(stage, verifiedActivations);
    if (canary === undefined) this.canary = undefined;
    const isStaged = stage?.brokers.includes(cluster.origin) === true;
    if (isStaged && canary !== undefined) canary.fault ??= await this.#refusal(active, stage, latest);
    const wanted = isStaged && canary?.fault === undefined ? stage.activation : active;
    try {
      if (wanted.hash !== holder.current.hash || wanted.lastingOverlaps !== holder.overlaps.mark) {
        const note = {
          ...activationNoteOf(wanted, latest, holder.current.hash),
          approval: this.approvals.get(wanted.id),
        };
        await holder.adopt(await texts.activated(wanted.hash), note);
        this.approvals.clear();
      }
      if (stage !== undefined) canary?.enter(stage.step);
    } finally {
      // Update even on failure, because a leader that cannot load a policy must still roll back stages.
      this.verifiedActivations = verifiedActivations;
    }
    await holder.setClusterPolicy(active.hash, (hash) => store.wasActivated(hash));
    await this.#recordStages();
    if (rejectionReason !== undefined) throw new Error(rejectionReason);
    texts.noteEnforced(latest.number);
  }

  async #refusal(
    active: Activation,
    { activation }: Stage,
    { number }: ActivationRecord,
  ): Promise<string | undefined> {
    const rejectionReason = await this.#options.chain.rejectionReason(active, activation, number);
    return rejectionReason && `refuses it: ${rejectionReason}`;
  }

  #canaryOf(stage: Stage, verifiedActivations: VerifiedActivations = this.verifiedActivations): CanaryRun {
    if (this.canary?.id === stage.activation.id) return this.canary;
    const canary = new CanaryRun(stage.activation.id, this.#options.now);
    this.canary = canary;
    void this.#preparing.enqueue(() =>
      this.#prepare(canary, stage, verifiedActivations).catch((error) =>
        this.abortCanary(canary, `cannot load it: ${String(error).slice(0, 512)}`),
      ),
    );
    return canary;
  }

  /** Validates the staged policy as a change, against this broker's issuers and administrators, and simulates it. */
  async #prepare(
    canary: CanaryRun,
    stage: Stage,
    { active: before, latest }: VerifiedActivations,
  ): Promise<void> {
    const { cluster, texts, holder, audit } = this.#options;
    if (canary !== this.canary || canary.fault !== undefined) return;
    const refusal = await this.#refusal(before, stage, latest);
    if (refusal !== undefined) return this.abortCanary(canary, refusal);
    const { hash } = stage.activation;
    const activeText = await texts.activated(before.hash);
    const { loaded } = await holder.examine(await texts.activated(hash), activeText, { skipsDiff: true });
    const staged = await compileInSlices(withOverlaps(loaded, stage.activation.lastingOverlaps), hash);
    const active =
      holder.current.hash === before.hash
        ? holder.current
        : (await compileWhileServing(activeText, {}, before)).policy;
    canary.foreseen = await simulateRecentRequests(audit, { active, staged }, this.#ended.signal);
    cluster.announce();
  }

  /** Every broker audits each step, because the one that decided it may crash right afterwards. */
  async #recordStages(): Promise<void> {
    const { store, audit, log } = this.#options;
    for (const { number, stage } of await store.from(this.#recorded + 1)) {
      if (stage !== undefined && stagePosition(stage) !== this.#recordedStage) {
        const { activation, plan, step, brokers, outcome } = stage;
        const { hash: after, before, by, why, origin, agreement } = activation;
        const detail = { before, after, by, why, origin, approvalId: agreement?.id, ...plan, step, brokers };
        const finding = { outcome, finding: stage.finding.slice(0, 1024) };
        await audit.append({ ...STAGE_ENTRY, detail: { ...detail, ...activation.weakening, ...finding } });
        if (outcome === 'went-back')
          log('warn', 'staged policy rolled back', { hash: after, why: stage.finding });
      }
      this.#recorded = number;
      this.#recordedStage = stagePosition(stage);
    }
  }
}

function stagePosition(stage: Stage | undefined): string {
  return stage === undefined ? '' : `${stage.activation.id} ${stage.step} ${stage.outcome}`;
}
