/**
 * Runs bulk rotation plans. A plan stores every key's rotation as `queued`, then releases them one key generation at a
 * time, so it resumes after a crash.
 */

import { lastmile } from '../../../base/command-hint.ts';
import { SerialWork } from '../../../base/serial-work.ts';
import { type Alarm, alarm } from '../../../common/alarms/alarm.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import type { Cluster } from '../../../state/cluster/cluster.ts';
import { PLAN_CHANGES } from '../../../state/records/namespaces.ts';
import type { RecordStore } from '../../../state/records/record-store.ts';
import { RestrictionWrites } from '../../../state/restriction-writes.ts';
import {
  type PlanKey,
  type PlanRow,
  PlanRows,
  type PlanStore,
  type PlanTerms,
} from '../../../state/tables/plan-rows.ts';
import type { RotationRow } from '../../../state/tables/rotation-rows.ts';
import type { Blocker } from '../../blockers/blocker.ts';
import { FirmwareHistory } from '../../tokens/firmware-history.ts';
import { type KeyGenerationTime, measureKeyGeneration } from './estimate.ts';
import { type ForecastQuery, forecast, type KeyForecast } from './forecast.ts';
import { isLate, type Progress, planAlarms, progressOf } from './progress.ts';
import { affectedToken } from './selectors.ts';
import { type PlanSources, rotationBlocker } from './sources.ts';

export interface RotationPlansOptions extends PlanSources {
  readonly store: PlanStore;
  readonly records: Pick<RecordStore, 'get' | 'insert'>;
  /** Every broker checks what blocks each key, but only the leader starts rotations. */
  readonly cluster: Cluster | undefined;
  /** The time of the last restore, in Unix milliseconds. */
  readonly restoredAt?: number | undefined;
  /** Retries a pause that could not be stored. */
  readonly writes?: RestrictionWrites | undefined;
  /** Returns the leaf index of the active runtime manifest. */
  readonly generation: () => number;
  /** Called once when a plan can no longer meet its deadline, and again after a restart. */
  readonly onLate: (plan: Progress) => void;
  readonly log: Log;
}

/** Poll interval while a plan is open, because no event signals a recovered token or a missed deadline. */
const POLL_MS = 2_000;
const MEASURE_MS = 60_000;

export class RotationPlans {
  readonly #options: RotationPlansOptions;
  #plans: ReadonlyMap<string, PlanRow> = new Map();
  readonly #obstacles = new Map<string, Blocker>();
  readonly #unstoredPauses = new Set<string>();
  readonly #late = new Set<string>();
  #history: { readonly generation: number; readonly value: FirmwareHistory } | undefined;
  #measured: { readonly at: number; readonly value: KeyGenerationTime } = { at: 0, value: () => undefined };
  /** Why no key can be started. Empty if there is no problem. */
  #problem = '';
  readonly #work = new SerialWork();
  readonly #closing = new AbortController();
  #timer: NodeJS.Timeout | undefined;
  #isScheduled = false;
  #subscription: Disposable | undefined;

  private constructor(options: RotationPlansOptions) {
    this.#options = options;
  }

  /** Loads the plans and their pause flags. Does not call `rotations` until `wake`. */
  static async open(options: RotationPlansOptions): Promise<RotationPlans> {
    const plans = new RotationPlans(options);
    await plans.#reload();
    plans.#subscription = options.cluster?.follow(PlanRows, () => plans.#reload());
    return plans;
  }

  isPaused(id: string): boolean {
    return this.#plans.get(id)?.isPaused === true;
  }

  /** Oldest first. */
  ids(): readonly string[] {
    return [...this.#plans.keys()];
  }

  /** @throws Failure REQUEST_INVALID if the plan does not exist */
  progress(id: string): Progress {
    return progressOf(
      this.#planOf(id),
      this.#obstacles,
      this.#measured.value,
      this.#history?.value,
      this.#options,
    );
  }

  alarms(): Alarm[] {
    const ofPlans = this.#open().flatMap((plan) => planAlarms(plan, this.#options.clock.now()));
    if (this.#problem === '') return ofPlans;
    const failing = alarm('rotation-plans-failing', {
      summary: this.#problem,
      remedy: [{ page: 'docs/runbooks/alerts.md#a-key-change-is-blocked', note: 'remove the cause' }],
    });
    return [failing, ...ofPlans];
  }

  /** @throws AuditError if the log cannot be read; the abort reason of `signal` */
  async forecast(
    query: ForecastQuery,
    signal: AbortSignal,
  ): Promise<{ readonly keys: readonly KeyForecast[]; readonly generationTime: KeyGenerationTime }> {
    const { cluster, restoredAt = 0 } = this.#options;
    const known = {
      ...this.#options,
      history: await this.readHistory(signal),
      earlier: [...this.#plans.values()],
      allUsesSince: cluster === undefined ? restoredAt : Number.POSITIVE_INFINITY,
    };
    return { generationTime: await this.#measure(signal), keys: await forecast(query, known, signal) };
  }

  /** Durably stores a plan. Returns the keys that joined it; the others started rotating in the meantime. */
  add(
    plan: PlanTerms,
    keys: readonly (PlanKey & { readonly rotation: RotationRow })[],
    recheck?: () => void,
  ): Promise<readonly string[]> {
    const queued = keys.map((one) => ({
      ...one,
      rotation: { ...one.rotation, plan: plan.id, step: 'queued' },
    }));
    return this.#changeRotations(keys, async () => {
      const { changes, ...terms } = plan;
      if (changes !== undefined) await this.#options.records.insert(PLAN_CHANGES, { plan: plan.id, changes });
      recheck?.();
      return this.#options.store.add(terms, queued);
    });
  }

  /** Lets running steps finish and starts no more. @throws Failure REQUEST_INVALID */
  async pause(id: string): Promise<void> {
    const { store, cluster, writes = new RestrictionWrites() } = this.#options;
    const plan = this.#planOf(id);
    const write = () => store.pause(id, true).finally(() => this.#reload());
    // In a cluster no step can run while the database is unreachable, so a pause is refused then.
    if (cluster !== undefined) return void (await write());
    await writes.restrict({
      about: `plan ${id}`,
      outcome: `plan ${id} is paused`,
      apply: () => {
        this.#unstoredPauses.add(id);
        this.#plans = new Map(this.#plans).set(id, { ...plan, isPaused: true });
      },
      write: async () => {
        if (!this.#unstoredPauses.has(id)) return;
        await write();
        this.#unstoredPauses.delete(id);
      },
    });
  }

  /** Keys that were paused individually stay paused. @throws Failure REQUEST_INVALID */
  async resume(id: string): Promise<void> {
    await this.#changeRotations(this.#planOf(id).keys, async () => {
      await this.#options.store.pause(id, false);
      this.#unstoredPauses.delete(id);
    });
  }

  /** Leaves every key as it is, with no rollback. @throws Failure REQUEST_INVALID */
  async cancel(id: string): Promise<void> {
    await this.#changeRotations(this.#planOf(id).keys, () => this.#options.store.cancel(id));
  }

  wake(afterMs = 0): void {
    if (this.#closing.signal.aborted || this.#isScheduled) return;
    clearTimeout(this.#timer);
    this.#isScheduled = afterMs === 0;
    this.#timer = setTimeout(
      () => void this.#work.inTurn('turns', () => this.#startQueued()),
      afterMs,
    ).unref();
  }

  async close(): Promise<void> {
    this.#closing.abort(new Failure('CANCELLED', 'the broker is shutting down'));
    this.#subscription?.[Symbol.dispose]();
    clearTimeout(this.#timer);
    await this.#work.settled();
  }

  #planOf(id: string): PlanRow {
    const plan = this.#plans.get(id);
    if (plan === undefined)
      throw new Failure('REQUEST_INVALID', `there is no such plan: ${lastmile`rotate status`} lists them`);
    return plan;
  }

  #open(): readonly Progress[] {
    const rotating = new Set(
      this.#options
        .rotations()
        .list()
        .map(({ plan }) => plan),
    );
    return this.ids()
      .flatMap((id) => (rotating.has(id) ? this.progress(id) : []))
      .filter(({ open }) => open > 0);
  }

  #changeRotations<T>(keys: readonly PlanKey[], change: () => Promise<T>): Promise<T> {
    return this.#options.rotations().withStepsSuspended(
      keys.map(({ key }) => key),
      () => change().finally(() => this.#reload()),
    );
  }

  /** Serialized, so that an older read never overwrites a newer one. */
  #reload(): Promise<void> {
    return this.#work.inTurn('store', async () => {
      const { store, records } = this.#options;
      const rows = await store.all();
      const stored = rows.map((plan) => ({ ...plan, ...records.get(PLAN_CHANGES, { plan: plan.id }) }));
      this.#plans = new Map(
        stored.map((plan) => [
          plan.id,
          this.#unstoredPauses.has(plan.id) ? { ...plan, isPaused: true } : plan,
        ]),
      );
    });
  }

  /** Starts at least one key from each plan. Any rotation change schedules another run. Never rejects. */
  async #startQueued(): Promise<void> {
    const { rotations, onLate, clock, log, cluster } = this.#options;
    const { signal } = this.#closing;
    this.#isScheduled = false;
    const open = this.#open();
    const plans = this.#plans;
    try {
      for (const plan of open) {
        const isLeader = cluster?.isLeader !== false;
        if (isLeader && isLate(plan) && !this.#late.has(plan.id)) {
          this.#late.add(plan.id);
          onLate(plan);
        }
        const key = this.#nextOf(plan, await this.readHistory(signal));
        if (key === undefined || signal.aborted || !isLeader) continue;
        await rotations().release(key);
        if (clock.now() - this.#measured.at > MEASURE_MS) await this.#measure(signal);
        if (open.length === 1 && plan.atMost === 0) await this.#startFollowing(plan, plans);
      }
      this.#problem = '';
    } catch (error) {
      const problem = `rotation plans cannot continue and will retry: ${String(error)}`;
      if (problem !== this.#problem && !signal.aborted) log('error', problem);
      this.#problem = problem;
    }
    if (open.length > 0) this.wake(POLL_MS);
  }

  /**
   * Starts further keys for one poll interval, because computing a plan's progress visits all its keys. Stops at any
   * obstacle, or once `plans` is outdated, and leaves the rest to the next run.
   */
  async #startFollowing(
    { id, keys, selectors }: Progress,
    plans: ReadonlyMap<string, PlanRow>,
  ): Promise<void> {
    const { rotations, cluster } = this.#options;
    const { signal } = this.#closing;
    const isAffected = affectedToken(selectors);
    const until = performance.now() + POLL_MS;
    for (const { key, state } of keys) {
      if (state !== 'queued') continue;
      await new Promise(setImmediate);
      const history = await this.readHistory(signal);
      if (signal.aborted || performance.now() >= until) return;
      if (cluster?.isLeader === false) return;
      if (this.#plans !== plans) return;
      const rotation = rotations().of(key);
      if (rotation?.plan !== id || rotation.step !== 'queued') continue;
      if (rotation.isPaused) return;
      if (rotationBlocker(rotation, isAffected, history, this.#options) !== undefined) return;
      await rotations().release(key);
    }
  }

  /** Returns the next key to start. Blocked keys do not count towards `atMost`. */
  #nextOf({ keys, atMost, selectors }: Progress, history: FirmwareHistory): string | undefined {
    const isAffected = affectedToken(selectors);
    let next: string | undefined;
    for (const { key, rotation } of keys) {
      if (
        rotation?.step !== 'queued' ||
        rotation.isPaused ||
        (next !== undefined && !this.#obstacles.has(key))
      )
        continue;
      const obstacle = rotationBlocker(rotation, isAffected, history, this.#options);
      if (obstacle === undefined) {
        this.#obstacles.delete(key);
        next ??= key;
      } else this.#obstacles.set(key, obstacle);
    }
    return atMost > 0 && keys.filter(({ state }) => state === 'under-way').length >= atMost
      ? undefined
      : next;
  }

  /** Refreshes the firmware history that `progress` uses. @throws see `forecast` */
  async readHistory(signal: AbortSignal): Promise<FirmwareHistory> {
    const generation = this.#options.generation();
    if (this.#history?.generation !== generation)
      this.#history = { generation, value: await FirmwareHistory.read(this.#options.reader, signal) };
    return this.#history.value;
  }

  async #measure(signal: AbortSignal): Promise<KeyGenerationTime> {
    this.#measured = {
      at: this.#options.clock.now(),
      value: await measureKeyGeneration(this.#options, signal),
    };
    return this.#measured.value;
  }
}
