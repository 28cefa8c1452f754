/** Counts one workload's requests in fixed windows and compares the counts with its learned peaks. */

import type { Observation, Signal } from './signals.ts';

export const HOUR_MS = 3_600_000;
export const DAY_MS: number = 24 * HOUR_MS;
const SHORT_MS = 300_000;

/** A count is anomalous above `factor` times the baseline plus `margin`. */
export interface Meter {
  readonly index: number;
  readonly signal: Signal;
  readonly noun: string;
  readonly windowMs: number;
  readonly factor: number;
  readonly margin: number;
}

const meter = (
  index: number,
  signal: Signal,
  noun: string,
  windowMs: number,
  factor: number,
  margin: number,
) => ({
  index,
  signal,
  noun,
  windowMs,
  factor,
  margin,
});

export const USES: Meter = meter(0, 'unusual-rate', 'key uses', SHORT_MS, 3, 20);
export const DECRYPTIONS: Meter = meter(1, 'decryption-spike', 'decryptions', SHORT_MS, 2, 20);
export const HOURLY_DECRYPTIONS: Meter = meter(2, 'decryption-spike', 'decryptions', HOUR_MS, 2, 30);
export const DENIALS: Meter = meter(3, 'denial-burst', 'denials', SHORT_MS, 3, 10);
/** The last meter, because it has one slot for each UTC hour of the day. */
export const HOURLY_USES: Meter = meter(4, 'unusual-rate', 'key uses', HOUR_MS, 3, 30);
const FIRST_HOUR_SLOT = HOURLY_USES.index;
export const SLOTS: number = FIRST_HOUR_SLOT + 24;

/** Tolerates daylight saving time and late jobs. */
const NEARBY_HOURS = 1;
/** Limits how fast an attacker can train the baseline. */
const DAILY_GROWTH = 1.1;
const DAILY_DECAY = 0.98;
/** Hours count as regular once each was active on this many days, on average. */
const REGULAR_DAYS = 3;

/** Plain data, so that it can be stored as JSON. */
export interface Baseline {
  /** By meter: the current window's number, its count and the unverified part, and its first entry's leaf index and time. */
  readonly windows: { number: number; count: number; unverified?: number; leaf: number; time: number }[];
  /** By slot: the learned peak, and the peak of the current UTC day. */
  readonly peaks: number[];
  readonly today: number[];
  day: number;
  activeHours: number;
  /**
   * By origin, the other brokers' peaks. They add to this broker's, because a failover can bring it all the traffic.
   * A broker without requests does not lower its peaks, so their `weight` falls here instead.
   */
  elsewhere?: Record<string, { at: number; peaks: number[]; weight?: number }>;
  /** By meter, the latest count that an operator acknowledged as expected. Unlike a peak, it does not decay. */
  accepted?: Record<string, { count: number; at: number }>;
}

export function emptyBaseline(): Baseline {
  const slots = () => new Array<number>(SLOTS).fill(0);
  return { windows: [], peaks: slots(), today: slots(), day: 0, activeHours: 0 };
}

export function slotOf(meter: Meter, time: number): number {
  return meter === HOURLY_USES ? FIRST_HOUR_SLOT + (Math.floor(time / HOUR_MS) % 24) : meter.index;
}

/** Adds the observation to the meter's current window, and returns that window. */
export function record(baseline: Baseline, meter: Meter, seen: Observation): Baseline['windows'][number] {
  const number = Math.floor(seen.time / meter.windowMs);
  let window = baseline.windows[meter.index];
  if (window?.number !== number) {
    window = { number, count: 0, leaf: seen.leaf, time: seen.time };
    baseline.windows[meter.index] = window;
    if (meter === HOURLY_USES) baseline.activeHours++;
    startDay(baseline, Math.floor(seen.time / DAY_MS));
  }
  window.count += seen.count;
  if (seen.isUnverified) window.unverified = (window.unverified ?? 0) + seen.count;
  const slot = slotOf(meter, seen.time);
  if (window.count > baseline.today[slot]!) baseline.today[slot] = window.count;
  return window;
}

/** Moves each peak towards the finished day's. A peak of zero stays zero, so an unused hour is never learned gradually. */
function startDay(baseline: Baseline, day: number): void {
  if (day === baseline.day) return;
  const { peaks, today, elsewhere = {} } = baseline;
  for (const share of Object.values(elsewhere))
    if (share.at < baseline.day * DAY_MS) share.weight = (share.weight ?? 1) * DAILY_DECAY;
  for (const [slot, peak] of peaks.entries()) {
    const total = totalAt(baseline, slot);
    peaks[slot] = Math.max(
      peak > 1 ? Math.floor(peak * DAILY_DECAY) : peak,
      Math.min(today[slot]!, peak),
      Math.min(today[slot]!, Math.ceil(total * DAILY_GROWTH)) - (total - peak),
    );
  }
  today.fill(0);
  baseline.day = day;
}

export function raisePeak({ peaks }: Baseline, slot: number, count: number): void {
  if (count > peaks[slot]!) peaks[slot] = count;
}

/** A smaller count does not replace a larger one within a quarter. */
export function accept(baseline: Baseline, slot: number, count: number, at: number): void {
  const index = Math.min(slot, FIRST_HOUR_SLOT);
  const known = baseline.accepted?.[index];
  if (known === undefined || count >= known.count || at - known.at > 92 * DAY_MS)
    baseline.accepted = { ...baseline.accepted, [index]: { count, at } };
}

function totalAt({ peaks, elsewhere }: Baseline, slot: number): number {
  let total = peaks[slot]!;
  for (const origin in elsewhere) {
    const share = elsewhere[origin]!;
    total += Math.ceil(share.peaks[slot]! * (share.weight ?? 1));
  }
  return total;
}

/** Returns the slot's peak. For an hour of the day, returns the highest peak of the nearby hours. */
export function peakAt(baseline: Baseline, slot: number): number {
  if (slot < FIRST_HOUR_SLOT) return totalAt(baseline, slot);
  let peak = 0;
  for (
    let hour = slot - FIRST_HOUR_SLOT - NEARBY_HOURS;
    hour <= slot - FIRST_HOUR_SLOT + NEARBY_HOURS;
    hour++
  )
    peak = Math.max(peak, totalAt(baseline, FIRST_HOUR_SLOT + ((hour + 24) % 24)));
  return peak;
}

/** False for a workload that runs too rarely for any hour to be unusual. */
export function hasRegularHours(baseline: Baseline): boolean {
  const used = baseline.peaks.filter((_, slot) => slot >= FIRST_HOUR_SLOT && totalAt(baseline, slot) > 0);
  return baseline.activeHours > REGULAR_DAYS * used.length;
}
