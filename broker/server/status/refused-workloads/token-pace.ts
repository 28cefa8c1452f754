/**
 * Finds out whether tokens deliver much less of the same work than before. It compares results with the time in which
 * requests were pending, so neither a queue nor a lull changes the verdict: a healthy token gets faster under load.
 */

import { BoundedMap } from '../../../../policy/names/bounded-map.ts';
import type { KeyOperation } from '../../../keys/key-self-test.ts';
import { placementOf } from '../../../keys/tokens/placement.ts';
import { kindOf } from '../../../keys/tokens/usual-times.ts';

/** Tokens are slow if their results take this many times as long as before. */
const SLOW_FACTOR = 2;
/** A request that takes longer than this, given its usual time, has queued or met a slow token. */
const UNUSUAL = { factor: 4, marginMs: 50 } as const;
/** One work shows that tokens are slow only if they spend this share of their busy time on its results. */
const TELLING_SHARE = 1 / 4;
/** The history is a mean of up to this many requests. */
const MAX_SAMPLES = 100_000;
/** A mix of work is the same as before unless its results usually take this many times as long. */
const SAME_MIX_FACTOR = 1.25;
/** Inputs below this size cost the same. Above it, each doubling is other work. */
const SMALL_INPUT_BYTES = 512;
const SIZE_CLASSES = 32;
const MAX_KEYS = 10_000;

function isUnusual(ms: number, usualMs: number): boolean {
  return ms > UNUSUAL.factor * usualMs + UNUSUAL.marginMs;
}

/** A stopwatch that runs while any request is pending, and the history of the requests that took their usual time. */
class Pace {
  samples = 0;
  /** From asking for a token to the answer. */
  usualMs = 0;
  /** The stopwatch's time for each result. It is below `usualMs` if requests overlap. */
  costMs = 0;
  #pending = 0;
  #busyMs = 0;
  #busySince = 0;
  #busyAtResult = 0;

  begin(now: number): void {
    if (this.#pending === 0) this.#busySince = now;
    this.#pending += 1;
  }

  end(now: number): void {
    this.#pending -= 1;
    if (this.#pending === 0) this.#busyMs += now - this.#busySince;
  }

  busyMs(now: number): number {
    return this.#pending === 0 ? this.#busyMs : this.#busyMs + now - this.#busySince;
  }

  /** Returns the stopwatch's time since the previous result, but no more than this one has taken. */
  lap(ms: number, now: number): number {
    const previous = this.#busyAtResult;
    this.#busyAtResult = this.busyMs(now);
    return Math.min(ms, this.#busyAtResult - previous);
  }

  learn(ms: number, lapMs: number): void {
    this.samples = Math.min(MAX_SAMPLES, this.samples + 1);
    this.usualMs += (ms - this.usualMs) / this.samples;
    this.costMs += (lapMs - this.costMs) / this.samples;
  }
}

interface Laps {
  count: number;
  ms: number;
}

function noLaps(): Laps {
  return { count: 0, ms: 0 };
}

/** All work for one set of tokens, so that busy healthy tokens do not hide slow ones. */
class TokenGroup {
  readonly pace = new Pace();
  /** The verdicts on the last round. */
  #isSlow = false;
  readonly #slowWork = new Set<Work>();
  readonly #laps = new Map<Work, Laps>();
  #results = 0;
  #resultsCostMs = 0;
  #resultsUsualMs = 0;
  #busyBefore = 0;
  readonly #byKey = new BoundedMap<string, Map<number, Work>>(MAX_KEYS);

  workOf(operation: KeyOperation | undefined): Work {
    const name = operation?.version.name ?? '';
    const works = this.#byKey.get(name) ?? new Map<number, Work>();
    const sizeClass = SIZE_CLASSES - Math.clz32((operation?.bytes ?? 0) / SMALL_INPUT_BYTES);
    const kind = kindOf(operation) * SIZE_CLASSES + sizeClass;
    const known = works.get(kind);
    if (known !== undefined) return known;
    const work = new Work(this);
    this.#byKey.set(name, works.set(kind, work));
    return work;
  }

  isSlowFor(work: Work): boolean {
    return this.#isSlow || this.#slowWork.has(work);
  }

  addLap(work: Work, ms: number): void {
    const laps = this.#laps.getOrInsertComputed(work, noLaps);
    laps.count += 1;
    laps.ms += ms;
  }

  addResult({ costMs, usualMs }: Pace): void {
    this.#results++;
    this.#resultsCostMs += costMs;
    this.#resultsUsualMs += usualMs;
  }

  endRound(now: number): void {
    const busyMs = this.pace.busyMs(now) - this.#busyBefore;
    this.#busyBefore += busyMs;
    this.#isSlow = busyMs >= SLOW_FACTOR * this.#expectedMs();
    this.#findSlowWork(busyMs);
    this.#laps.clear();
    this.#results = 0;
    this.#resultsCostMs = 0;
    this.#resultsUsualMs = 0;
  }

  /**
   * Work that slow tokens do for the first time seems costly, and hides their slowness from the sum of the costs.
   * But a waiting request starts when another result frees a session, so no queue makes its lap longer than its own calls.
   */
  #findSlowWork(busyMs: number): void {
    this.#slowWork.clear();
    for (const [work, { count, ms }] of this.#laps) {
      if (ms < TELLING_SHARE * busyMs) continue;
      if (isUnusual(ms / count, work.pace.usualMs)) this.#slowWork.add(work);
    }
  }

  /** The costs of single keys ignore that different keys overlap. The group's cost does not, but holds only for its usual mix. */
  #expectedMs(): number {
    const { usualMs, costMs } = this.pace;
    const isSameMix = this.#resultsUsualMs <= SAME_MIX_FACTOR * usualMs * this.#results;
    return isSameMix ? Math.min(this.#resultsCostMs, this.#results * costMs) : this.#resultsCostMs;
  }
}

/** One operation of one key, with inputs of one size. The key's versions share it, so a rotation keeps its history. */
export class Work {
  readonly pace = new Pace();
  readonly group: TokenGroup;
  /** The latest one. Undefined for random bytes. */
  operation: KeyOperation | undefined;

  constructor(group: TokenGroup) {
    this.group = group;
  }

  /** Call once for each `TokenPaces.begin`. */
  end(now: number): void {
    this.pace.end(now);
    this.group.pace.end(now);
  }

  /** Call after `end` if a token has done the work. Only usual times are learnt, so a lasting fault never becomes normal. */
  delivered(ms: number, now: number, mayLearn: boolean): void {
    const { pace, group } = this;
    const lapMs = pace.lap(ms, now);
    const groupLapMs = group.pace.lap(ms, now);
    // The history began with a stall, or on a slow token.
    if (isUnusual(pace.usualMs, ms)) pace.samples = 0;
    if (pace.samples === 0 || (mayLearn && !isUnusual(ms, pace.usualMs))) {
      pace.learn(ms, lapMs);
      group.pace.learn(ms, groupLapMs);
    }
    group.addResult(pace);
    group.addLap(this, groupLapMs);
  }

  /** Call after `end` if a token has rejected the input. It may have worked less than for a result, so the time teaches nothing. */
  rejected(ms: number, now: number): void {
    this.group.pace.lap(ms, now);
    this.group.addResult(this.pace);
  }
}

export class TokenPaces {
  readonly #groups = new Map<string, TokenGroup>();

  begin(operation: KeyOperation | undefined, now: number): Work {
    const group = this.#groups.getOrInsertComputed(placementOf(operation?.version), newGroup);
    const work = group.workOf(operation);
    work.operation = operation;
    work.pace.begin(now);
    group.pace.begin(now);
    return work;
  }

  endRound(now: number): void {
    for (const group of this.#groups.values()) group.endRound(now);
  }
}

function newGroup(): TokenGroup {
  return new TokenGroup();
}
