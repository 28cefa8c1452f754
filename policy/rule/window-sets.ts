/**
 * Compares lists of time windows as sets of instants.
 *
 * Windows of one zone are compared by the wall clock, which also holds across daylight saving changes. Nothing is
 * assumed about the offset between two zones, because a government can change it after the comparison.
 */

import { LRUCache } from 'lru-cache';
import { canonical } from '../names/canonical.ts';
import type { Steps } from '../names/overlap.ts';
import { type CalendarDates, monthDayOf } from './calendar-dates.ts';
import { isSameZone, type Minutes, openMinutes, type Window, weekday } from './windows.ts';

/** Within 40 years, every date of the year falls on every weekday, also around a century without a leap day. */
const DAYS_OF_40_YEARS = 14_611;
/** Bounds one comparison to some tens of milliseconds. A step examines one day, or tests it against one date. */
const MAX_STEPS = 5_000_000;
const STEPS_PER_DAY = 20;
export const WHOLE_DAY: Window = {
  text: '',
  days: 0x7f,
  from: 0,
  to: 1440,
  zone: '',
  dates: undefined,
  except: [],
};

// Many rules share their windows, and the diff compares each rule several times.
const results = new LRUCache<string, boolean>({ max: 64 });

/** True only if `wide` is open at every instant at which `narrow` is. False if the lists are too intricate to compare. */
export function areWindowsWithin(narrow: readonly Window[], wide: readonly Window[]): boolean {
  const wideTexts = new Set(wide.map(canonical));
  const changed = narrow.filter((window) => !wideTexts.has(canonical(window)));
  if (changed.length === 0) return true;
  const name = canonical([changed, wide]);
  const result = results.get(name) ?? compareByZone(changed, wide);
  results.set(name, result);
  return result;
}

function compareByZone(narrow: readonly Window[], wide: readonly Window[]): boolean {
  const inZone = (zone: string): Window[] => wide.filter((window) => isSameZone(window.zone, zone));
  const byZone = [...Map.groupBy(narrow, ({ zone }) => zone)];
  if (byZone.every(([zone, windows]) => isWallClockWithin(windows, inZone(zone)))) return true;
  // Windows that never close contain those of every zone.
  return wide.some(({ zone }) => isWallClockWithin([WHOLE_DAY], inZone(zone)));
}

/** Ignores the zones. */
function isWallClockWithin(narrow: readonly Window[], wide: readonly Window[]): boolean {
  const steps = { left: MAX_STEPS };
  for (const day of sampleDays([...narrow, ...wide], steps)) {
    if (!isDayWithin(narrow, wide, day)) return false;
  }
  return steps.left >= 0;
}

/** Yields one of each kind of day that the windows tell apart. If it stops early, `steps.left` is negative. */
export function* sampleDays(windows: readonly Window[], steps: Steps): Generator<number> {
  const dates = windows.flatMap(({ dates = [], except }) => [...dates, ...except]);
  const annual = new Set(dates.flatMap(({ monthDay }) => monthDay ?? []));
  for (const { from, to } of uniformSpans(dates)) {
    const end = Math.min(to, from + (annual.size > 0 ? DAYS_OF_40_YEARS : 7));
    const days = distinctDays(from, end, annual);
    steps.left -= (end - from) * STEPS_PER_DAY + days.length * (dates.length + windows.length);
    if (steps.left < 0) return;
    yield* days;
  }
}

/** Cuts all time into spans `[from, to)`, so that no date range tells two days of a span, or their eves, apart. */
function uniformSpans(dates: readonly CalendarDates[]): { from: number; to: number }[] {
  const ranges = dates.filter(({ monthDay }) => monthDay === undefined);
  // An overnight window carries the first and the last day of a range into the next day.
  const edges = ranges.flatMap(({ from, to }) => [from, from + 1, to + 1, to + 2]);
  const starts = [...new Set([-DAYS_OF_40_YEARS, ...edges])].sort((a, b) => a - b);
  return starts.map((from, i) => ({ from, to: starts[i + 1] ?? Number.POSITIVE_INFINITY }));
}

/** Returns one day of `[from, to)` for each combination of a weekday with the annual dates of the day and its eve. */
function distinctDays(from: number, to: number, annual: ReadonlySet<number>): number[] {
  const annualDate = (day: number): number => {
    const monthDay = monthDayOf(day);
    return annual.has(monthDay) ? monthDay : 0;
  };
  const byKind = new Map<number, number>();
  let eve = annualDate(from - 1);
  for (let day = from; day < to; day++) {
    const today = annualDate(day);
    byKind.set((eve * 10_000 + today) * 7 + weekday(day), day);
    eve = today;
  }
  return [...byKind.values()];
}

function isDayWithin(narrow: readonly Window[], wide: readonly Window[], day: number): boolean {
  const wanted = narrow.flatMap((window) => openMinutes(window, day));
  if (wanted.length === 0) return true;
  const open = wide.flatMap((window) => openMinutes(window, day)).sort((a, b) => a.from - b.from);
  return wanted.every((minutes) => isCovered(minutes, open));
}

/** `open` must be sorted by `from`. */
function isCovered({ from, to }: Minutes, open: readonly Minutes[]): boolean {
  let reached = from;
  for (const one of open) if (one.from <= reached) reached = Math.max(reached, one.to);
  return reached >= to;
}
