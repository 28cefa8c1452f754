/** Advances or rolls back a staged rollout. The current leader decides, whichever broker started it. */

import { Failure } from '../../../common/errors/failure.ts';
import type { PolicyStage__Output } from '../../../proto/gen/lastmile/v1/PolicyStage.ts';
import { type Encodable, exactly } from '../../../proto/message-types.ts';
import type { ActivationRecord, Stage } from '../../../state/tables/activation-rows.ts';
import {
  activeStage,
  type PolicyFollower,
  type PolicyFollowerOptions,
  SILENCE_TIMEOUT_MS,
  STAGE_REPORT,
} from './policy-follower.ts';
import { type BrokerStageStatus, judgeRollout, type RolloutVerdict, reportOf, typicalMs } from './verdict.ts';

/** PolicyStage of admin.proto. */
export interface StageView {
  readonly id: string;
  readonly policyHash: string;
  readonly before: string;
  readonly by: string;
  readonly reason: string;
  readonly state: 'preparing' | 'holding' | NonNullable<Stage['outcome']>;
  readonly step: number;
  readonly steps: readonly number[];
  readonly holdSeconds: number;
  readonly since: string;
  readonly finding: string;
  readonly waitsFor: string;
  readonly brokers: Encodable<PolicyStage__Output['brokers']>;
}

export class StagedRollout {
  readonly #options: PolicyFollowerOptions;
  readonly #follower: PolicyFollower;
  readonly #open = new DisposableStack();
  #deciding: Promise<void> | undefined;

  constructor(options: PolicyFollowerOptions, follower: PolicyFollower) {
    this.#options = options;
    this.#follower = follower;
    this.#open.use(options.cluster.report(STAGE_REPORT, () => follower.canary?.report() ?? null));
    this.#open.use(options.cluster.watch(() => this.#tick()));
  }

  view(): StageView | undefined {
    const { stage } = this.#follower.verifiedActivations.latest;
    if (stage === undefined) return undefined;
    const { activation, plan, step, since, outcome, finding } = stage;
    const brokers = outcome === undefined ? this.#brokerReports(stage) : [];
    return exactly<Encodable<PolicyStage__Output>>()({
      id: activation.id,
      policyHash: activation.hash,
      before: activation.before,
      by: activation.by,
      reason: activation.why,
      state: outcome ?? (step === 0 ? 'preparing' : 'holding'),
      step,
      steps: plan.steps,
      holdSeconds: Math.ceil(plan.holdMs / 1000),
      since,
      finding,
      waitsFor:
        outcome === undefined ? (this.#options.cluster.writeBlockedReason ?? this.#verdict(stage).why) : '',
      brokers: brokers.map(({ origin, isGone, report }) => ({
        origin,
        isStaged: stage.brokers.includes(origin),
        isGone,
        requests: report?.traffic.requests,
        denied: report?.traffic.denied,
        failed: report?.traffic.failed,
        typicalMs: report && typicalMs(report.traffic),
        simulated: report?.foreseen?.requests,
        nowDenied: report?.foreseen?.nowDenied,
      })),
    });
  }

  /** @throws Failure CONFLICT if no rollout is in progress; STATE_UNAVAILABLE */
  async abort(by: string, why: string): Promise<void> {
    const { store } = this.#options;
    for (let isDone = false; !isDone;) {
      const [latest] = await store.from(await store.freshNumber());
      const stage = latest && activeStage(latest);
      if (stage === undefined) {
        throw new Failure('CONFLICT', 'no policy is being staged', { because: 'nothing-to-do' });
      }
      isDone = await store.change(
        withNextStage(latest!, { ...stage, outcome: 'aborted', finding: `by ${by}: ${why}` }),
      );
    }
    await this.#follower.catchUp();
  }

  async close(): Promise<void> {
    this.#open.dispose();
    await this.#deciding;
  }

  #tick(): void {
    const { cluster, log } = this.#options;
    const { canary, verifiedActivations } = this.#follower;
    const stage = activeStage(verifiedActivations.latest);
    if (stage === undefined || canary?.id !== stage.activation.id) return;
    // A disconnected canary would not learn of a rollback.
    if (stage.brokers.includes(cluster.origin) && cluster.viewAgeMs() > SILENCE_TIMEOUT_MS)
      this.#follower.abortCanary(canary, 'lost contact with the cluster during the stage');
    if (!cluster.isLeader) return;
    this.#deciding ??= this.#decide(verifiedActivations.latest, stage)
      .catch((error) =>
        log('warn', 'cannot advance or roll back the staged policy yet', { error: String(error) }),
      )
      .finally(() => {
        this.#deciding = undefined;
      });
  }

  async #decide(latest: ActivationRecord, stage: Stage): Promise<void> {
    const verdict = this.#verdict(stage);
    if (verdict.is === 'wait') return;
    const judged = { ...stage, finding: verdict.why };
    const next =
      verdict.is === 'next'
        ? withNextStage(latest, { ...judged, step: stage.step + 1, brokers: verdict.brokers })
        : verdict.is === 'all'
          ? { ...withNextStage(latest, { ...judged, outcome: 'completed' }), inForce: stage.activation }
          : withNextStage(latest, { ...judged, outcome: 'went-back' });
    // The conditional write fails if an operator or another leader changed the rollout first.
    if (await this.#options.store.change(next)) await this.#follower.catchUp();
  }

  #verdict(stage: Stage): RolloutVerdict {
    const heldMs = this.#follower.canary?.report().heldMs ?? 0;
    const verdict = judgeRollout(stage, this.#brokerReports(stage), heldMs);
    const { hold } = this.#options.cluster;
    const isProgress = verdict.is === 'next' || verdict.is === 'all';
    return isProgress && hold !== undefined ? { is: 'wait', why: hold.message } : verdict;
  }

  #brokerReports(stage: Stage): readonly BrokerStageStatus[] {
    const { cluster } = this.#options;
    return [
      { origin: cluster.origin, isGone: false, report: reportOf(this.#follower.canary?.report(), stage) },
      ...cluster.peers().map(({ origin, hasStopped, silentMs, reports }) => ({
        origin,
        isGone: hasStopped || silentMs > SILENCE_TIMEOUT_MS,
        report: reportOf(reports[STAGE_REPORT], stage),
      })),
    ];
  }
}

export function withNextStage(latest: ActivationRecord, stage: Omit<Stage, 'since'>): ActivationRecord {
  return { ...latest, number: latest.number + 1, stage: { ...stage, since: new Date().toISOString() } };
}
