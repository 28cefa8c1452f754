/** Works out how many calls a device runs at once, from calls that ran beside fewer and beside more others. */

import type { Source } from './cheap-work.ts';

const SAME_DURATION = 1.25;
const MAX_WAVE_ERROR = 1.45;
const MIN_OWN_SHARE = 1 / 32;

/** A completed call. */
export interface Sample extends Source {
  readonly beganAt: number;
  readonly endedAt: number;
  /** The calls in the device at its start, counting itself but no cheap calls. */
  readonly occupancy: number;
  /** True if the token had no room for another call. */
  readonly isFull: boolean;
  /** Its duration without the worker's queue. */
  readonly ms: number;
  /** The time since the calls before it ended. */
  readonly ownMs: number;
  /** The time that its caller allowed for the whole request. */
  readonly timeMs: number;
  /** True if it ended after its caller's deadline. */
  readonly isLate: boolean;
}

interface Comparison {
  /** The occupancy of the lighter and of the heavier calls. */
  readonly fewer: number;
  readonly more: number;
  /** The calls that the device runs at once, as far as that lies between the two. */
  readonly width: number;
  /** The duration of the shortest lighter call. */
  readonly lightMs: number;
  /** False if it compares different keys, which can differ widely in cost. */
  readonly isSameKey: boolean;
}

/** Returns the lower median, which one stall cannot move, or 0 without samples. */
export function typical(samples: readonly Sample[], measure: (sample: Sample) => number): number {
  const values = samples.map(measure).sort((a, b) => a - b);
  return values[(values.length - 1) >> 1] ?? 0;
}

/** Returns undefined unless some of `heavy` ran beside more calls than the lightest of `light`. */
export function compare(light: readonly Sample[], heavy: readonly Sample[]): Comparison | undefined {
  const matches = [...Map.groupBy(light, ({ key }) => key)].flatMap(
    ([key, own]) =>
      compareAlike(
        own,
        heavy.filter((sample) => sample.key === key),
        true,
      ) ?? [],
  );
  // A queue of costly calls lengthens a cheaper one by more than its share, so the costliest key decides.
  const [costliest] = matches.sort((a, b) => b.lightMs - a.lightMs);
  return costliest ?? compareAlike(light, heavy, false);
}

/** True if the heavier calls took about as long as the lighter ones. */
export function isParallel({ width, fewer, more }: Comparison): boolean {
  return width >= more - (more - fewer) / 4;
}

/** Estimates the width from consecutive calls alone, by Little's law. Cheap calls that ended right after a costly one do not count. */
export function guessWidth(samples: readonly Sample[]): number {
  const costliest = samples.reduce((a, b) => (b.ownMs > a.ownMs ? b : a));
  const counted = samples.filter(({ key, ms, ownMs }) => key === costliest.key || MIN_OWN_SHARE * ms < ownMs);
  const shortestMs = Math.min(...counted.map(({ ms }) => ms));
  return Math.round((shortestMs * (counted.length - 1)) / spanMs(samples));
}

/** Returns the time from the end of the first sample to the end of the last. */
export function spanMs(samples: readonly Sample[]): number {
  return (samples.at(-1)?.endedAt ?? 0) - (samples[0]?.endedAt ?? 0);
}

function compareAlike(
  light: readonly Sample[],
  all: readonly Sample[],
  isSameKey: boolean,
): Comparison | undefined {
  const fewer = Math.min(...light.map(occupancyOf));
  const heavy = all.filter(({ occupancy }) => occupancy > fewer);
  if (heavy.length === 0) return undefined;
  const lightMs = Math.min(...light.map(({ ms }) => ms));
  // By Little's law, the width is the throughput times a call's duration without a queue.
  const byThroughput = (lightMs * sum(heavy, occupancyOf)) / sum(heavy, ({ ms }) => ms);
  // Calls that end in waves make that too low. A call that has not waited shows more, unless it has jumped the queue.
  const unhindered = heavy.filter(({ ms }) => ms <= SAME_DURATION * lightMs);
  const byWait = Math.min(MAX_WAVE_ERROR * byThroughput, Math.max(0, ...unhindered.map(occupancyOf)));
  const width = Math.max(byThroughput, byWait);
  return { fewer, more: typical(heavy, occupancyOf), width, lightMs, isSameKey };
}

function sum(samples: readonly Sample[], measure: (sample: Sample) => number): number {
  return samples.reduce((total, sample) => total + measure(sample), 0);
}

function occupancyOf({ occupancy }: Sample): number {
  return occupancy;
}
