/** Schedules tests of doubtful operations with the broker's own input, so that no caller's request has to be the trial. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { SerialWork } from '../../base/serial-work.ts';
import type { KeyOperation } from '../key-self-test.ts';
import type { Floods } from './sharing/floods.ts';
import type { TokenHealth } from './token-health.ts';
import { operationName } from './token-marks.ts';
import { Trial } from './trial.ts';
import type { TrialSources } from './trial-timing.ts';

/** Lets the requests that stalled together trigger one trial. */
const FIRST_DELAY_MS = 100;
/** The pause after an operation's trial doubles from the first to the second value, until it has needed none for a while. */
const MIN_PAUSE_MS = 1000;
export const MAX_PAUSE_MS = 8000;
/** A slow operation's trial keeps a session from the healthy keys, so its pause is this many times as long, up to a limit. */
const PAUSE_PER_SLOW_MS = 15;
export const MAX_SLOW_PAUSE_MS = 30_000;
/** On a crowded token, each test takes the place of a request. So the pause is this many times the last trial, up to a limit. */
const PAUSE_PER_CROWDED_MS = 30;
const MAX_CROWDED_PAUSE_MS = 300_000;
const MAX_DOUBTS_PER_TOKEN = 256;

interface Doubt {
  /** Undefined for the probe, which uses no key. */
  readonly operation: KeyOperation | undefined;
  /** Undefined if no trial is pending. The entry then only remembers the pause. */
  dueAt: number | undefined;
  pauseMs: number;
  endedAt: number;
}

/** A token runs one trial at a time, with at least `MIN_PAUSE_MS` between two. */
class Schedule {
  readonly doubts = new Map<string, Doubt>();
  timer: NodeJS.Timeout | undefined;
  isRunning = false;
  endedAt = Number.NEGATIVE_INFINITY;
  /** The duration of the last trial. */
  tookMs = 0;
}

/** Invariant: only a trial declares a token or an operation slow, ends that, or closes a circuit. */
export class TokenTrials {
  readonly #sources: TrialSources;
  readonly #floods: Floods;
  readonly #schedules = new WeakMap<TokenAdapter, Schedule>();
  readonly #idling = new SerialWork();

  constructor(sources: TrialSources, floods: Floods) {
    this.#floods = floods;
    this.#sources = sources;
  }

  /** Schedules a trial of the operation unless one is pending. It repeats until the operation is well. */
  request(token: TokenAdapter, operation: KeyOperation | undefined): void {
    const schedule = this.#schedules.getOrInsertComputed(token, () => new Schedule());
    const { doubts } = schedule;
    const name = operation === undefined ? '' : operationName(operation);
    if (doubts.get(name)?.dueAt !== undefined) return;
    // One operation stands for a token that is slow for everything.
    if (this.#sources.healthOf(token).slowMs !== undefined && nextDoubt(schedule) !== undefined) return;
    forgetSettled(schedule);
    if (!doubts.has(name) && doubts.size >= MAX_DOUBTS_PER_TOKEN) return;
    const doubt = doubts.getOrInsert(name, {
      operation: operation && { ...operation, bytes: undefined },
      dueAt: undefined,
      pauseMs: 0,
      endedAt: Number.NEGATIVE_INFINITY,
    });
    this.#renew(token, doubt);
    this.#startTimer(token, schedule);
  }

  #renew(token: TokenAdapter, doubt: Doubt): void {
    const now = performance.now();
    const slowMs = this.#sources.healthOf(token).slowOperations.of(doubt.operation)?.ms ?? 0;
    const pauseMs = Math.max(doubt.pauseMs, Math.min(MAX_SLOW_PAUSE_MS, PAUSE_PER_SLOW_MS * slowMs));
    doubt.dueAt = Math.max(now + FIRST_DELAY_MS, doubt.endedAt + pauseMs);
    doubt.pauseMs = isRecent(doubt, now) ? Math.min(MAX_PAUSE_MS, 2 * doubt.pauseMs) : MIN_PAUSE_MS;
  }

  #startTimer(token: TokenAdapter, schedule: Schedule): void {
    if (schedule.isRunning) return;
    clearTimeout(schedule.timer);
    const doubt = nextDoubt(schedule);
    if (doubt?.dueAt === undefined) return;
    const delayMs = Math.max(doubt.dueAt, schedule.endedAt + MIN_PAUSE_MS) - performance.now();
    schedule.timer = setTimeout(() => void this.#run(token, schedule, doubt), Math.max(0, delayMs)).unref();
  }

  async #run(token: TokenAdapter, schedule: Schedule, doubt: Doubt): Promise<void> {
    const { keys, marks, healthOf, changed } = this.#sources;
    if (marks.isClosed || !keys.tokens.includes(token)) return;
    const began = performance.now();
    const waitMs = this.#waitMs(healthOf(token), schedule, doubt, began);
    if (waitMs > 0) {
      schedule.timer = setTimeout(() => void this.#run(token, schedule, doubt), waitMs).unref();
      return;
    }
    schedule.isRunning = true;
    const isTestable = await new Trial(this.#sources, token, this.#idling).run(doubt.operation);
    schedule.isRunning = false;
    schedule.endedAt = performance.now();
    schedule.tookMs = schedule.endedAt - began;
    doubt.endedAt = schedule.endedAt;
    doubt.dueAt = undefined;
    this.#scheduleNext(token, schedule, doubt, isTestable);
    changed();
  }

  /** Returns how long a trial that is due must still wait. */
  #waitMs(health: TokenHealth, { endedAt, tookMs }: Schedule, { operation }: Doubt, now: number): number {
    if (health.circuit(now) !== 'closed') return health.opensForMs(now);
    if (health.mayHaveRecovered(operation, now)) return 0;
    const { calls } = health;
    const isFlooded = this.#floods.isActive(now) && calls.limit.hasLongCalls(now);
    if (!isFlooded && calls.crowdedMs(now) === undefined) return 0;
    const pauseMs = Math.min(MAX_CROWDED_PAUSE_MS, PAUSE_PER_CROWDED_MS * tookMs);
    return now < endedAt + pauseMs ? MIN_PAUSE_MS : 0;
  }

  #scheduleNext(token: TokenAdapter, schedule: Schedule, doubt: Doubt, isTestable: boolean): void {
    const health = this.#sources.healthOf(token);
    if (health.slowMs !== undefined) {
      for (const other of schedule.doubts.values()) other.dueAt = undefined;
    }
    if (!isTestable) health.slowOperations.delete(doubt.operation);
    if (health.slowOperations.of(doubt.operation) !== undefined) this.#renew(token, doubt);
    // The probe is always testable.
    if (health.needsTrial) this.request(token, isTestable ? doubt.operation : undefined);
    this.#startTimer(token, schedule);
  }
}

function nextDoubt({ doubts }: Schedule): Doubt | undefined {
  let next: Doubt | undefined;
  for (const doubt of doubts.values()) {
    if ((doubt.dueAt ?? Number.POSITIVE_INFINITY) < (next?.dueAt ?? Number.POSITIVE_INFINITY)) next = doubt;
  }
  return next;
}

function forgetSettled({ doubts }: Schedule): void {
  const now = performance.now();
  for (const [name, doubt] of doubts) {
    if (doubt.dueAt === undefined && !isRecent(doubt, now)) doubts.delete(name);
  }
}

function isRecent({ endedAt }: Doubt, now: number): boolean {
  return now - endedAt < 2 * MAX_PAUSE_MS;
}
