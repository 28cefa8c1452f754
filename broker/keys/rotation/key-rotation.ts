/** Schedules and runs key rotations. Each rotation is stored before its first step and resumes after a crash. */

import { isLogKeyName } from '../../../policy/names/key-name.ts';
import { isPoolKeyName } from '../../../policy/names/pool-key-name.ts';
import { AuditError } from '../../audit/entry/entry.ts';
import { lastmile } from '../../base/command-hint.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { describeWriteFailure, isDiskFull } from '../../common/errors/disk-full.ts';
import { Failure } from '../../common/errors/failure.ts';
import { isFutureDated, WatchedPeriod } from '../../common/schedule-clock.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import { RestrictionWrites } from '../../state/restriction-writes.ts';
import { isSupersedable, type RotationRow, type RotationStore } from '../../state/tables/rotation-rows.ts';
import {
  Blocked,
  type Blocker,
  blockerOf,
  clockBlocker,
  problemText,
  UNCERTAIN_CLOCK,
} from '../blockers/blocker.ts';
import type { LeaderNote } from '../cluster/leader-tasks.ts';
import type { MinDecryptVersions } from '../lifecycle/min-decrypt-versions.ts';
import { rotationSchedule, startDueRotations } from './automatic-rotation.ts';
import { awaitedConsumers } from './consumer-wait.ts';
import { type LostVersion, planRotation, type RotationRequest, restarted, URGENT } from './plan-rotation.ts';
import { rollbackTarget } from './rollback-target.ts';
import { awaitedConfirmation, confirmed, isConfirmed, withPause, withWaitLimit } from './rollout-wait.ts';
import { alreadyRotating, dueAt, type Rotation, type Step } from './rotation-state.ts';
import {
  applyTransition,
  followStates,
  type LogKeySteps,
  ROTATION_STEPS,
  type RotationStepOptions,
  type Wait,
} from './rotation-steps.ts';
import { SharedRotations } from './shared-rotations.ts';

export interface RotationsOptions extends RotationStepOptions {
  readonly store: RotationStore;
  readonly cluster: Cluster | undefined;
  /** Retries a pause that could not be stored. */
  readonly writes?: RestrictionWrites | undefined;
  readonly logKey?: LogKeySteps | undefined;
  readonly minDecrypt?: Pick<MinDecryptVersions, 'rejectionReason'>;
  /** Called when a key's rotation, or its reason for waiting, may have changed. */
  readonly onChange?: ((key: string) => void) | undefined;
  /** Called once when a rotation stops to wait for an operator, and again after a restart. */
  readonly onStopped?: (rotation: Pick<RotationRow, 'key' | 'version'>) => void;
  /** Called once when a version starts to await a confirmation, and again after a restart. */
  readonly onUnconfirmed?: (rotation: Pick<RotationRow, 'key' | 'version'>, todo: string) => void;
  /** Takes a bulk plan's id. */
  readonly isPlanPaused?: (plan: string) => boolean;
  readonly log: Log;
}

/** Retry interval for blocked steps, because no event signals that a token or the audit log has recovered. */
const RETRY_MS = 15_000;
/** How often to check for automatic rotations. Under a minute, because windows have one-minute resolution. */
const POLICY_POLL_MS = 55_000;
/** Node timers cannot exceed 2^31 ms. */
const MAX_TIMER_MS = 24 * 3_600_000;

/** A step that may run now. */
interface DueStep {
  readonly kind: 'due';
  readonly step: Exclude<Step, 'queued'>;
  /** Replaces the step's work, because the versions' states or the date have overtaken the row. */
  readonly correction: RotationRow | 'over' | undefined;
}

type StepOutcome =
  /** Nothing runs until an event wakes the rotation. */
  | { readonly kind: 'idle' }
  /** The step's waiting period has not passed. */
  | { readonly kind: 'early'; readonly waitMs: number }
  /** The rotation's next step, or its end, is stored. */
  | { readonly kind: 'advanced' }
  | { readonly kind: 'waiting'; readonly wait: Wait }
  | { readonly kind: 'blocked'; readonly error: unknown };

export class Rotations {
  readonly #options: RotationsOptions;
  readonly #rows = new Map<string, RotationRow>();
  readonly #problems = new Map<string, Blocker>();
  readonly #waits = new WeakMap<RotationRow, Wait>();
  /** The overlap or `keep` period of each key's current step. */
  readonly #periods = new Map<string, WatchedPeriod>();
  /** Rotations already reported to `onStopped`. */
  readonly #stopped = new WeakSet<RotationRow>();
  /** The version last reported to `onUnconfirmed`, by key. */
  readonly #announced = new Map<string, number>();
  readonly #timers = new Map<string, NodeJS.Timeout>();
  /** Serializes the steps of each key. */
  readonly #work = new SerialWork();
  /** Serializes non-urgent key generation, so that a compromised key's successor waits behind at most one other key. */
  readonly #background = new SerialWork();
  /** The keys that were rotating at the start, until their first attempt has ended. */
  readonly #unchecked = new Set<string>();
  #shared: SharedRotations | undefined;
  #policyTimer: NodeJS.Timeout | undefined;
  #isClosed = false;

  private constructor(options: RotationsOptions) {
    this.#options = options;
  }

  static async open(options: RotationsOptions): Promise<Rotations> {
    const rotations = new Rotations(options);
    await rotations.#reload();
    for (const key of rotations.#rows.keys()) rotations.#unchecked.add(key);
    if (options.cluster !== undefined) rotations.#share(options.cluster);
    rotations.#schedulePolicyCheck(0);
    options.clock.onConfirmed?.(() => rotations.#checkNow());
    options.consumers.follow((key) => {
      if (rotations.#problems.has(key)) rotations.#wake(key, 0);
    });
    options.catalog.follow((key) => {
      const row = rotations.#rows.get(key ?? '');
      if (key === undefined) rotations.recheck();
      else if (row !== undefined && row.version > 0) rotations.#wake(key, 0);
    });
    return rotations;
  }

  /** False while a rotation's blocker is unknown, because it has not been attempted since the start. */
  get isChecked(): boolean {
    return this.#unchecked.size === 0;
  }

  scheduleOf(key: string): ReturnType<typeof rotationSchedule> {
    return rotationSchedule(key, this.of(key), this.#options);
  }

  /** Call when any rotation's conditions may have changed, such as under a new policy. */
  recheck(): void {
    for (const key of this.#rows.keys()) this.#wake(key, 0);
  }

  #share(cluster: Cluster): void {
    this.#shared = new SharedRotations(cluster, {
      takeOver: (keys) => this.#reload(keys),
      wakeAll: () => this.recheck(),
      waiting: () => {
        const rows = [...this.#rows.values()];
        const hindered = rows.filter(({ key }) => this.#problems.has(key));
        return [...hindered, ...rows.filter((row) => this.#waits.has(row))].map((row) => [
          row,
          this.#noteOf(row),
        ]);
      },
    });
  }

  async #reload(keys?: readonly string[]): Promise<void> {
    const rows = await this.#options.store.all(keys?.length === 1 ? keys[0] : undefined);
    const stored = new Map(rows.map((row) => [row.key, row]));
    for (const key of keys ?? new Set([...this.#rows.keys(), ...stored.keys()])) {
      const [known, row] = [this.#rows.get(key), stored.get(key)];
      // A standalone broker keeps a pause that the store may not have yet.
      const staysPaused =
        this.#options.cluster === undefined && known?.isPaused && known.since === row?.since;
      this.#remember(key, staysPaused ? { ...row, isPaused: true } : row);
      this.#wake(key, 0);
    }
  }

  /** Runs a bulk plan's store change while no step of these keys' rotations is running. */
  async withStepsSuspended<T>(keys: readonly string[], change: () => Promise<T>): Promise<T> {
    const { promise: changed, resolve: release } = Promise.withResolvers<void>();
    const hold = (key: string) =>
      new Promise<void>((isHeld) => {
        void this.#work.inTurn(key, () => {
          isHeld();
          return changed;
        });
      });
    await Promise.all([...new Set(keys)].map(hold));
    try {
      return await change();
    } finally {
      // Reload after a failure too: the write may have succeeded even though its response was lost.
      await this.#reload(keys).finally(release);
    }
  }

  /** Starts a queued rotation. Resolves when the next version exists or the step is blocked. */
  async release(key: string): Promise<void> {
    await this.#work.inTurn(key, async () => {
      const row = this.#rows.get(key);
      if (row?.step === 'queued')
        await this.#change({ ...row, step: 'prepare', since: this.#options.clock.now() }, row);
    });
    await this.#advance(key);
  }

  of(key: string): Rotation | undefined {
    const row = this.#rows.get(key);
    return row && this.#describe(row);
  }

  list(): readonly Rotation[] {
    return [...this.#rows.values()].map((row) => this.#describe(row));
  }

  /** Describes who would block activation now, even during the overlap. Omits peers' callers. */
  activationBlocker({ key, version, step, isPaused }: Rotation): Blocker | undefined {
    const { catalog, logKey } = this.#options;
    const row = this.#rows.get(key);
    if (row === undefined || step !== 'activate' || isPaused || key === logKey?.key) return undefined;
    if (catalog.find(key, version)?.state !== 'pre-activation') return undefined;
    return awaitedConfirmation(row, this.#options) ?? awaitedConsumers(row, this.#options);
  }

  /** False if the version is already confirmed or active. @throws Failure CONFLICT if no rotation will activate it */
  isConfirmable(key: string, version: number): boolean {
    if (version === 0) throw new Failure('REQUEST_INVALID', 'a version number is required');
    const { catalog, terms } = this.#options;
    const [row, state] = [this.#rows.get(key), catalog.find(key, version)?.state];
    if (state === 'active') return false;
    if (terms(key)?.rotation.needs === undefined) {
      throw new Failure(
        'CONFLICT',
        `${key} needs no confirmation, because the policy sets no \`rotation.needs\` for it`,
        { because: 'nothing-to-do' },
      );
    }
    if (state === 'pre-activation' && row?.version === version) return !isConfirmed(row);
    throw new Failure(
      'CONFLICT',
      `no rotation waits for version ${version} of ${key}; ${lastmile`keys show ${key}`} lists its versions`,
      { because: 'nothing-to-do' },
    );
  }

  /** Durably records that the next version is in place. Its activation follows. @throws see `isConfirmable` */
  confirm(key: string, version: number, recheck?: () => void): Promise<void> {
    return this.#work.inTurn(key, async () => {
      recheck?.();
      if (!this.isConfirmable(key, version)) return;
      const row = this.#rowOf(key);
      // An urgent rotation waits for nothing, and must stay urgent.
      if (row.waitMs !== undefined) await this.#change(confirmed(row), row);
      this.#wake(key, 0);
    });
  }

  /**
   * Resolves when the rotation is durable and its first step is done or blocked. @throws Failure REQUEST_INVALID for an
   * unknown key or too short an overlap; CONFLICT if the key is already rotating
   */
  async begin(request: RotationRequest, recheck?: () => void): Promise<Rotation> {
    const { store, clock, logKey } = this.#options;
    const { key } = request;
    if (this.#outdated(key) !== undefined) await this.#work.inTurn(key, () => this.#followStates(key));
    const row =
      (request.isOfLog && logKey?.plan(request)) ??
      planRotation(request, clock.now(), this.#options, this.#rows.get(key));
    this.#requireFree(key);
    await this.#work.inTurn(key, async () => {
      recheck?.();
      let isBegun = false;
      try {
        isBegun = await store.begin(row);
      } finally {
        // The write may have succeeded even though its response was lost.
        if (!isBegun || this.#shared !== undefined) await this.#reload([key]);
      }
      if (!isBegun) throw alreadyRotating(this.#rows.get(key) ?? row);
      if (this.#shared === undefined) this.#remember(key, row);
    });
    await this.#advanceOnLeader(key);
    // A rotation with no waits has already finished, and its row is gone.
    const version = this.#options.catalog.find(row.key, 0)?.version ?? 0;
    return this.#describe(this.#rows.get(row.key) ?? { ...row, version });
  }

  #outdated(key: string): ReturnType<typeof followStates> {
    const row = this.#rows.get(key);
    return row === undefined || key === this.#options.logKey?.key
      ? undefined
      : followStates(row, this.#options);
  }

  /** Changes no version, so it also applies to a rotation that is paused or not due. Call it within `#work`. */
  async #followStates(key: string): Promise<void> {
    const outcome = this.#outdated(key);
    if (outcome === 'over') await this.#end(this.#rowOf(key));
    else if (outcome !== undefined) await this.#change(outcome, this.#rowOf(key));
  }

  #requireFree(key: string): void {
    const rotation = this.of(key);
    if (rotation !== undefined && !isSupersedable(rotation)) throw alreadyRotating(rotation);
  }

  /** Wakes the rotations whose timers a change of the date has made wrong. */
  #followClock(): void {
    for (const row of this.#rows.values()) {
      if (row.version === 0 || this.#problems.has(row.key)) continue;
      const isDue = this.#describe(row).dueAt <= this.#options.clock.now();
      if (isDue || this.#redated(row) !== undefined) this.#wake(row.key, 0);
    }
  }

  /** Restarts a step that is dated in the future, unless it may be this clock that is wrong. */
  #redated(row: RotationRow): RotationRow | undefined {
    const { clock } = this.#options;
    if (!isFutureDated(row.since - clock.uncertaintyMs(), clock)) return undefined;
    return { ...row, since: clock.now() };
  }

  /** Ends the alarms about a wrong date with their cause, instead of at the next poll. */
  #checkNow(): void {
    this.recheck();
    // A check that is under way schedules the next one itself.
    if (this.#policyTimer === undefined) return;
    clearTimeout(this.#policyTimer);
    this.#schedulePolicyCheck(0);
  }

  #schedulePolicyCheck(afterMs: number): void {
    if (this.#isClosed) return;
    this.#policyTimer = setTimeout(() => {
      this.#policyTimer = undefined;
      this.#followClock();
      const shouldContinue = (): boolean => !this.#isClosed && this.#options.cluster?.isLeader !== false;
      void startDueRotations(this, this.#options, shouldContinue).then(() =>
        this.#schedulePolicyCheck(POLICY_POLL_MS),
      );
    }, afterMs).unref();
  }

  /**
   * Replaces a compromised or lost version. The last active one is succeeded immediately, overriding any plan; a next
   * version is recreated. Resolves when done or blocked. Only `recheck` makes it reject, because the version is out of
   * use regardless.
   */
  async replaceLost(request: LostVersion, recheck?: () => void): Promise<void> {
    const { version, wasActive, hurryMs, ...lost } = request;
    const { store, catalog, clock, log } = this.#options;
    const { key } = lost;
    if (isPoolKeyName(key)) return;
    try {
      const isPlanned = await this.#work.inTurn(key, async () => {
        recheck?.();
        const planned = this.#rows.get(key);
        const isUrgent =
          wasActive && catalog.find(key, 0) === undefined && !isLogKeyName(key, catalog.logKey);
        if (!isUrgent && planned?.version !== version) return false;
        // Use the lost version's algorithm, even if a newer version with another was rolled back.
        const algorithm = catalog.find(key, version)?.algorithms[0] ?? '';
        const again = { version: 0, step: 'prepare', since: clock.now() };
        const row: RotationRow =
          isUrgent || planned === undefined
            ? { ...lost, ...again, ...URGENT, algorithm }
            : restarted(withWaitLimit(planned, this.#options), again.since, hurryMs);
        if (await store.begin(row)) await this.#afterWrite(key, row, true);
        else await this.#change(row);
        return true;
      });
      if (isPlanned) await this.#advanceOnLeader(key);
    } catch (error) {
      // A requester whose approval or access has lapsed gets that error.
      recheck?.();
      log('error', 'cannot replace a compromised or lost key', { key, error: String(error) });
      if (isDiskFull(error)) setTimeout(() => this.#isClosed || this.replaceLost(request), RETRY_MS).unref();
    }
  }

  /** Resuming resolves when the due steps are done or blocked. @throws Failure CONFLICT if the key is not rotating */
  async pause(key: string, isPaused: boolean): Promise<Rotation> {
    const changed = await this.#work.inTurn(key, async () => {
      const before = this.#rowOf(key);
      const row = withPause(before, isPaused, this.#options);
      // In a cluster no step can run while the database is unreachable, so a pause is refused then.
      if (isPaused && this.#shared === undefined) await this.#pauseAtOnce(row);
      else await this.#change(row, before);
      this.#wake(key, 0);
      return row;
    });
    if (!isPaused && changed.step !== 'queued') await this.#advanceOnLeader(key);
    return this.#describe(this.#rows.get(key) ?? changed);
  }

  /** @throws Failure see `RestrictionWrites.restrict` */
  #pauseAtOnce(paused: RotationRow): Promise<void> {
    const { store, writes = new RestrictionWrites() } = this.#options;
    const { key } = paused;
    return writes.restrict({
      about: `rotation ${key}`,
      outcome: `the rotation of ${key} is paused`,
      apply: () => this.#remember(key, paused),
      // Runs outside `#work`, because a step may wait for `writes`. By a retry, the rotation may have resumed or ended.
      write: async () => {
        const row = this.#rows.get(key);
        if (row?.isPaused) await store.change(row);
      },
    });
  }

  /**
   * Ends the rotation, and makes the previous version the default if the new one is active. With `requester`, also
   * undoes a finished rotation. @throws Failure CONFLICT without a rotation or earlier usable version
   */
  rollBack(key: string, requester?: Pick<RotationRow, 'by' | 'reason'>): Promise<Rotation> {
    return this.#work.inTurn(key, async () => {
      const finished = requester && this.#finished({ key, ...requester });
      const row = finished ?? this.#rowOf(key);
      const { catalog, logKey } = this.#options;
      const next = catalog.find(key, row.version);
      if (key === logKey?.key) await logKey.rollBack(row);
      else if (row.version > 0 && next?.state === 'active') {
        const before = rollbackTarget(next, this.#options);
        await applyTransition('roll-back', next, { ...row, ...requester }, this.#options, before.version);
      }
      // In a cluster, the leader may have ended it on seeing the new state.
      if (finished === undefined)
        await this.#end(row, row.version).catch((error: unknown) => {
          if (this.#rows.has(key) || catalog.find(key, 0)?.version === row.version) throw error;
        });
      return this.#describe(row);
    });
  }

  /** A rotation without `keep` can end at the activation. It can be undone while both versions are active. */
  #finished(request: Pick<RotationRow, 'key' | 'by' | 'reason'>): RotationRow | undefined {
    const { catalog, clock } = this.#options;
    if (this.#rows.has(request.key) || isLogKeyName(request.key, catalog.logKey)) return undefined;
    const [newest, ...earlier] = catalog.versions(request.key).toReversed();
    if (newest?.state !== 'active' || !earlier.some(({ state }) => state === 'active')) return undefined;
    return { ...request, ...URGENT, version: newest.version, step: 'deactivate', since: clock.now() };
  }

  /** Waits for running steps to finish. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#shared?.[Symbol.dispose]();
    clearTimeout(this.#policyTimer);
    for (const timer of this.#timers.values()) clearTimeout(timer);
    await this.#work.settled();
  }

  #rowOf(key: string): RotationRow {
    const row = this.#rows.get(key);
    if (row === undefined) {
      throw new Failure(
        'CONFLICT',
        `${key} is not rotating; ${lastmile`keys show ${key}`} lists its versions`,
        { because: 'nothing-to-do' },
      );
    }
    return row;
  }

  #noteOf(row: RotationRow): Omit<LeaderNote, 'about'> {
    const note = this.#shared?.noteOf(row);
    if (note !== undefined) return note;
    const blocker = this.#problems.get(row.key);
    return {
      awaited: '',
      ...this.#waits.get(row),
      problem: problemText(blocker),
      ...(blocker && { blocker }),
    };
  }

  #describe(row: RotationRow): Rotation {
    const { awaited, problem, blocker, until = dueAt(row) } = this.#noteOf(row);
    const isPaused = this.#isPaused(row);
    return {
      ...row,
      isPaused,
      awaited,
      step: row.step as Step,
      dueAt: until,
      problem,
      blocker: isPaused ? this.#pauseOf(row) : blocker,
      isOver: !this.#rows.has(row.key),
    };
  }

  #pauseOf({ isPaused, plan }: RotationRow): Blocker {
    const pausedPlan = this.#options.isPlanPaused?.(plan) ? plan : undefined;
    return { id: 'rotation-paused', fact: 'it is paused', isKeyPaused: isPaused, pausedPlan };
  }

  #isPaused({ isPaused, plan }: RotationRow): boolean {
    return isPaused || this.#options.isPlanPaused?.(plan) === true;
  }

  #wake(key: string, afterMs: number): void {
    clearTimeout(this.#timers.get(key));
    if (this.#isClosed) return;
    const advance = (): void => {
      const canWait =
        this.#rows.get(key)?.step === 'prepare' && this.#options.catalog.find(key, 0) !== undefined;
      void (canWait ? this.#background.inTurn('', () => this.#advance(key)) : this.#advance(key));
    };
    const timer = setTimeout(advance, Math.min(Math.max(0, afterMs), MAX_TIMER_MS));
    this.#timers.set(key, timer.unref());
  }

  /** Runs the due steps, or waits for the leader to run them. */
  async #advanceOnLeader(key: string): Promise<void> {
    await this.#shared?.attended(() => {
      const now = this.of(key);
      return (
        now === undefined ||
        now.isPaused ||
        `${now.problem}${now.awaited}` !== '' ||
        now.dueAt > this.#options.clock.now()
      );
    });
    await this.#advance(key);
  }

  /** Runs the due steps. Never rejects: failures are reported and retried. */
  #advance(key: string): Promise<void> {
    return this.#work.inTurn(key, async () => {
      for (let row = this.#rows.get(key); row !== undefined; row = this.#rows.get(key)) {
        // Do not await between the check and the timer that it asks for, which would replace a `#wake` in between.
        const checked = this.#checkStep(row);
        const outcome = checked.kind === 'due' ? await this.#attemptStep(row, checked) : checked;
        this.#unchecked.delete(key);
        switch (outcome.kind) {
          case 'advanced':
            continue;
          case 'idle':
            return;
          case 'early':
            this.#clearProblem(key);
            return this.#wake(key, outcome.waitMs);
          case 'waiting':
            return this.#wait(row, outcome.wait);
          case 'blocked':
            // Another broker changed the rotation during the step.
            if (this.#rows.get(key) !== row) continue;
            return this.#retryLater(row, outcome.error);
        }
      }
    });
  }

  /** Returns the step if it may run now, or else why it may not. */
  #checkStep(row: RotationRow): DueStep | StepOutcome {
    const step = row.step as Step;
    if (this.#isClosed || step === 'queued') return { kind: 'idle' };
    if (this.#options.cluster?.isLeader === false) return { kind: 'idle' };
    const correction = this.#outdated(row.key) ?? this.#redated(row);
    // A correction changes no version, so neither a pause nor a waiting period delays it.
    if (correction === undefined && this.#isPaused(row)) return { kind: 'idle' };
    this.#announce(row);
    const due: DueStep = { kind: 'due', step, correction };
    if (correction !== undefined || dueAt(row) <= row.since) return due;
    return this.#checkPeriod(row) ?? due;
  }

  /** Returns undefined once the step's waiting period has passed, both by the date and as this broker watched it. */
  #checkPeriod(row: RotationRow): StepOutcome | undefined {
    const { clock } = this.#options;
    const waitMs = dueAt(row) - clock.now();
    if (waitMs > 0) return { kind: 'early', waitMs };
    // With an uncertain clock, the waiting period may not really have passed.
    if (!Number.isFinite(clock.uncertaintyMs())) {
      return { kind: 'blocked', error: new Blocked(UNCERTAIN_CLOCK) };
    }
    const leftMs = this.#periods.get(row.key)?.leftMs() ?? 0;
    const postponed = clockBlocker(dueAt(row), leftMs, clock);
    if (postponed !== undefined) return { kind: 'blocked', error: new Blocked(postponed) };
    if (leftMs > 0) return { kind: 'early', waitMs: leftMs };
    return undefined;
  }

  /** Makes one attempt at a due step, and stores its result. Never rejects. */
  async #attemptStep(row: RotationRow, { step, correction }: DueStep): Promise<StepOutcome> {
    const { logKey } = this.#options;
    const steps = row.key === logKey?.key ? logKey : ROTATION_STEPS;
    try {
      const result = correction ?? (await steps[step](row, this.#options));
      if (result === 'over') await this.#end(row);
      else if ('step' in result) await this.#change(result, row);
      else return { kind: 'waiting', wait: result };
      return { kind: 'advanced' };
    } catch (error) {
      return { kind: 'blocked', error };
    }
  }

  /** Schedules another attempt at a blocked step. Reports each problem once, however often the step is retried. */
  #retryLater(row: RotationRow, error: unknown): void {
    const { log, cluster } = this.#options;
    const { key, step } = row;
    const blocker = blockerOf(error, problemOf(error));
    const isNew = problemText(this.#problems.get(key)) !== problemText(blocker);
    if (isNew) log('warn', 'a rotation waits', { key, step, why: errorForLog(error) });
    if (blocker.id === 'rotation-stopped' && !this.#stopped.has(row)) {
      this.#stopped.add(row);
      this.#options.onStopped?.(row);
    }
    this.#problems.set(key, blocker);
    if (isNew) {
      this.#options.onChange?.(key);
      cluster?.announce();
    }
    this.#wake(key, RETRY_MS);
  }

  #clearProblem(key: string): void {
    const wasBlocked = this.#problems.delete(key);
    if (wasBlocked) this.#options.onChange?.(key);
  }

  #announce(row: RotationRow): void {
    const todo = problemText(awaitedConfirmation(row, this.#options));
    if (todo === '' || this.#announced.get(row.key) === row.version) return;
    this.#announced.set(row.key, row.version);
    this.#options.onUnconfirmed?.(row, todo);
  }

  #wait(row: RotationRow, wait: Wait): void {
    this.#waits.set(row, wait);
    this.#clearProblem(row.key);
    const leftMs = (wait.until ?? 0) - this.#options.clock.now();
    this.#wake(row.key, leftMs > 0 ? leftMs : RETRY_MS);
  }

  /** @param before in a cluster, the row that must still be stored for the write to succeed */
  async #change(row: RotationRow, before?: RotationRow): Promise<void> {
    await this.#afterWrite(row.key, row, await this.#options.store.change(row, this.#shared && before));
  }

  /** @param inactive in a cluster, a version that must not have been activated meanwhile */
  async #end(row: RotationRow, inactive = 0): Promise<void> {
    const isEnded = await this.#options.store.end(row.key, this.#shared && row, this.#shared && inactive);
    await this.#afterWrite(row.key, undefined, isEnded);
  }

  /** A cluster rereads the row, because a peer's change may have followed before the write returned. */
  async #afterWrite(key: string, row: RotationRow | undefined, isDone: boolean): Promise<void> {
    if (this.#shared !== undefined) await this.#reload([key]);
    else if (isDone) this.#remember(key, row);
    const why = this.#shared === undefined ? 'ended' : 'changed at another broker: check it again';
    if (!isDone) {
      throw new Failure('CONFLICT', `the rotation of ${key} has ${why}`, { because: 'changed-concurrently' });
    }
  }

  #remember(key: string, row: RotationRow | undefined): void {
    if (row === undefined) this.#unchecked.delete(key);
    if (row === undefined) this.#announced.delete(key);
    if (row === undefined) this.#rows.delete(key);
    else this.#rows.set(key, row);
    if (row === undefined) this.#periods.delete(key);
    else if (this.#periods.get(key)?.endsAt !== dueAt(row))
      this.#periods.set(key, new WatchedPeriod(this.#options.clock, row.since, dueAt(row)));
    this.#problems.delete(key);
    this.#options.onChange?.(key);
  }
}

/** Describes a blocked step to callers, who must not see the text of an unexpected error. */
function problemOf(error: unknown): string {
  if (error instanceof Failure || error instanceof AuditError) return error.message;
  if (isDiskFull(error)) return describeWriteFailure(error);
  return 'internal error';
}

/** Formats an error for the operational log, revealing the cause that callers see only as an internal error. */
function errorForLog(error: unknown): string {
  return String(error instanceof Failure && error.reason === 'INTERNAL' ? error.cause : error);
}
