/**
 * Evaluates time windows by the wall clock in their zone. At a daylight saving change, a skipped hour is never open and
 * a repeated hour is open both times.
 *
 * `from` is inclusive and `to` is exclusive. If `to` is not after `from`, the window ends on the next day. `days` and
 * `dates` refer to the start day. `except` also applies to the current day, so a window cannot run into a change
 * freeze.
 */

import { type CalendarDates, includesDay } from './calendar-dates.ts';

/** A recurring time window, as plain data that can cross threads. */
export interface Window {
  /** For example `mon-fri 08:00-18:00 Europe/Berlin`. Approvals are bound to it, so its format must not change. */
  readonly text: string;
  /** A bit mask of weekdays. Bit 0 is Monday. */
  readonly days: number;
  /** Minutes since midnight, 0 to 1439. */
  readonly from: number;
  /** Minutes since midnight, 1 to 1440. */
  readonly to: number;
  /** IANA name. */
  readonly zone: string;
  /** Undefined matches every date. */
  readonly dates: readonly CalendarDates[] | undefined;
  readonly except: readonly CalendarDates[];
}

/** Open in [`notBefore`, `notAfter`) during any of `windows`, or throughout if there are none. */
export interface Schedule {
  readonly windows: readonly Window[];
  /** Unix milliseconds. */
  readonly notBefore: number | undefined;
  readonly notAfter: number | undefined;
}

/** Part of a day, in minutes since midnight. `to` is exclusive. */
export interface Minutes {
  readonly from: number;
  readonly to: number;
}

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const DAY_MINUTES = 1440;
// Four years cover weekdays and exceptions. An annual date takes 28 years to fall on every weekday.
const DAYS_OF_4_YEARS = 1500;
const DAYS_OF_28_YEARS = 10_228;
/** The last day that a policy can name. */
export const LAST_DAY: number = Date.UTC(9999, 11, 31) / DAY_MS;
const DAY_NAMES = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun'] as const;

/** The hard limit on clock uncertainty for time windows, regardless of the policy. */
export const MAX_CLOCK_UNCERTAINTY_MS = 5 * MINUTE_MS;

export function isAlwaysOpen(schedule: Schedule): boolean {
  return schedule.windows.length === 0 && schedule.notBefore === undefined && schedule.notAfter === undefined;
}

/** For allow rules: true if the schedule is open throughout `now` ± `uncertaintyMs`. Fails closed above `maxUncertaintyMs`. */
export function isDefinitelyOpen(
  schedule: Schedule,
  now: number,
  uncertaintyMs: number,
  maxUncertaintyMs: number,
): boolean {
  if (!isUsableClock(now, uncertaintyMs, maxUncertaintyMs)) return isAlwaysOpen(schedule);
  for (const instant of instantsOf(now, uncertaintyMs)) if (!isOpenAtInstant(schedule, instant)) return false;
  return true;
}

/** For deny rules: true if the schedule is open at any time in `now` ± `uncertaintyMs`, and always above `maxUncertaintyMs`. */
export function isPossiblyOpen(
  schedule: Schedule,
  now: number,
  uncertaintyMs: number,
  maxUncertaintyMs: number,
): boolean {
  if (!isUsableClock(now, uncertaintyMs, maxUncertaintyMs)) return true;
  for (const instant of instantsOf(now, uncertaintyMs)) if (isOpenAtInstant(schedule, instant)) return true;
  return false;
}

export function isUsableClock(now: number, uncertaintyMs: number, maxUncertaintyMs: number): boolean {
  // These comparisons are false for NaN, which therefore fails closed.
  return (
    Math.abs(now) < 8.64e15 - DAY_MS &&
    uncertaintyMs >= 0 &&
    uncertaintyMs <= Math.min(maxUncertaintyMs, MAX_CLOCK_UNCERTAINTY_MS)
  );
}

/** Yields both ends of `now` ± `uncertaintyMs` and each whole minute between, since windows and offsets change only on those. */
function* instantsOf(now: number, uncertaintyMs: number): Generator<number> {
  const first = Math.floor(now - uncertaintyMs);
  const last = Math.floor(now + uncertaintyMs);
  yield first;
  for (let minute = (Math.floor(first / MINUTE_MS) + 1) * MINUTE_MS; minute <= last; minute += MINUTE_MS) {
    yield minute;
  }
  if (last !== first) yield last;
}

export function isOpenAtInstant(schedule: Schedule, instant: number): boolean {
  const { windows, notBefore, notAfter } = schedule;
  if (notBefore !== undefined && instant < notBefore) return false;
  if (notAfter !== undefined && instant >= notAfter) return false;
  return windows.length === 0 || windows.some((window) => isWindowOpen(window, instant));
}

function isWindowOpen(window: Window, instant: number): boolean {
  const wall = instant + offsetMs(window.zone, instant);
  const day = Math.floor(wall / DAY_MS);
  const minute = Math.floor((wall - day * DAY_MS) / MINUTE_MS);
  return openMinutes(window, day).some(({ from, to }) => from <= minute && minute < to);
}

/** Returns the times of a day in the window's zone at which the window is open. */
export function openMinutes(window: Window, day: number): Minutes[] {
  const { from, to, except } = window;
  if (includesDay(except, day)) return [];
  if (from < to) return beginsOn(window, day) ? [{ from, to }] : [];
  const open: Minutes[] = [];
  if (beginsOn(window, day - 1) && !includesDay(except, day - 1)) open.push({ from: 0, to });
  if (beginsOn(window, day)) open.push({ from, to: DAY_MINUTES });
  return open;
}

function beginsOn(window: Window, day: number): boolean {
  return (
    (window.days & (1 << weekday(day))) !== 0 &&
    (window.dates === undefined || includesDay(window.dates, day))
  );
}

/** 0 is Monday. 1970-01-01 was a Thursday. */
export function weekday(day: number): number {
  return (((day + 3) % 7) + 7) % 7;
}

/** True if the window starts on a day in `[fromDay, toDay)`. Ignores daylight saving. */
export function opensBetween(window: Window, fromDay: number, toDay: number): boolean {
  const dated = window.dates?.filter(({ monthDay }) => monthDay === undefined) ?? [];
  const isDatedOnly = window.dates !== undefined && dated.length === window.dates.length;
  const ranges = isDatedOnly ? dated : [{ from: fromDay, to: toDay }, ...dated];
  return ranges.some(({ from, to }) =>
    opensInRange(window, Math.max(from, fromDay), Math.min(to, toDay - 1, LAST_DAY)),
  );
}

function opensInRange(window: Window, firstDay: number, lastDay: number): boolean {
  let daysLeft = window.dates === undefined ? DAYS_OF_4_YEARS : DAYS_OF_28_YEARS;
  for (let day = firstDay; day <= lastDay && daysLeft > 0; day++, daysLeft--) {
    // Skip an exception as a whole, because it may be longer than the search.
    const pause = window.except.find(
      ({ monthDay, from, to }) => monthDay === undefined && from <= day && day <= to,
    );
    if (pause !== undefined) day = pause.to;
    else if (beginsOn(window, day) && !includesDay(window.except, day)) return true;
  }
  return false;
}

/** True if the window is open at `instant` or at any later time. */
export function opensAgain(window: Window, instant: number): boolean {
  const wall = instant + offsetMs(window.zone, instant);
  const day = Math.floor(wall / DAY_MS);
  const minute = Math.floor((wall - day * DAY_MS) / MINUTE_MS);
  if (openMinutes(window, day).some(({ to }) => minute < to)) return true;
  return opensBetween(window, day + 1, Number.POSITIVE_INFINITY);
}

export function dayOfInstant(instant: number): number {
  return Math.floor(instant / DAY_MS);
}

interface Offset {
  /** The offset applies from `from` (inclusive) to `to` (exclusive), in Unix milliseconds. */
  readonly from: number;
  readonly to: number;
  readonly ms: number;
}

// One offset per zone is enough, because decisions concern the present and a policy names few zones.
const offsets = new Map<string, Offset>();

export function offsetMs(zone: string, instant: number): number {
  const known = offsets.get(zone);
  if (known !== undefined && known.from <= instant && instant < known.to) return known.ms;
  const at = Temporal.Instant.fromEpochMilliseconds(instant).toZonedDateTimeISO(zone);
  const next = at.getTimeZoneTransition('next')?.epochMilliseconds ?? Number.POSITIVE_INFINITY;
  // If the zone has no earlier transition, this offset has always applied.
  const ms = at.offsetNanoseconds / 1e6;
  const isAtTransition =
    at.subtract({ nanoseconds: 1 }).getTimeZoneTransition('next')?.epochMilliseconds === instant;
  const from = isAtTransition
    ? instant
    : (at.getTimeZoneTransition('previous')?.epochMilliseconds ?? Number.NEGATIVE_INFINITY);
  offsets.set(zone, { from, to: next, ms });
  return ms;
}

/** True if the runtime knows this IANA zone. Rejects offsets such as `+01:00`, which ignore daylight saving time. */
export function isTimeZone(name: string): boolean {
  if (!/^[A-Za-z][A-Za-z0-9+_-]*(?:\/[A-Za-z0-9+_-]+){0,2}$/.test(name)) return false;
  try {
    Temporal.Instant.fromEpochMilliseconds(0).toZonedDateTimeISO(name);
    return true;
  } catch (error) {
    if (error instanceof RangeError) return false;
    throw error;
  }
}

/** True for a valid name that stands for an offset and not for a place, such as `Etc/GMT+3` or `EST`, unless it says UTC. */
export function isFixedOffset(name: string): boolean {
  return /^(?:(?:Etc\/)?(?:GMT.*|Greenwich)|EST|MST|HST)$/i.test(name);
}

/** True if two valid names are spellings or aliases of one zone, such as `UTC` and `Etc/UTC`. */
export function isSameZone(a: string, b: string): boolean {
  if (a === b) return true;
  const epoch = Temporal.Instant.fromEpochMilliseconds(0);
  return epoch.toZonedDateTimeISO(a).equals(epoch.toZonedDateTimeISO(b));
}

/** Parses `mon-fri`, `sat,sun` or `fri-mon` to a bit mask. Returns undefined for invalid text. */
export function parseDays(text: string): number | undefined {
  let days = 0;
  for (const part of text.split(',')) {
    const [first = '', last = first, ...rest] = part.trim().split('-');
    const from = DAY_NAMES.indexOf(first as (typeof DAY_NAMES)[number]);
    const to = DAY_NAMES.indexOf(last as (typeof DAY_NAMES)[number]);
    if (from < 0 || to < 0 || rest.length > 0) return undefined;
    for (let day = from; ; day = (day + 1) % 7) {
      days |= 1 << day;
      if (day === to) break;
    }
  }
  return days;
}

/** Parses `HH:MM` to minutes since midnight; `24:00` is 1440. Returns undefined for invalid text. */
export function parseTimeOfDay(text: string): number | undefined {
  const [, hours, minutes] = (/^(\d{2}):(\d{2})$/.exec(text) ?? []).map(Number);
  if (hours === undefined || minutes === undefined || minutes > 59) return undefined;
  const total = hours * 60 + minutes;
  return total <= DAY_MINUTES ? total : undefined;
}

export function describeClosed(
  schedule: Schedule,
  now: number,
  uncertaintyMs: number,
  maxUncertaintyMs: number,
): readonly string[] {
  if (!isUsableClock(now, uncertaintyMs, maxUncertaintyMs)) {
    return [`the clock uncertainty is ${uncertaintyMs} ms, more than ${maxUncertaintyMs} ms`];
  }
  const words: string[] = [];
  const { notBefore, notAfter, windows } = schedule;
  const at = new Date(now).toISOString();
  if (notBefore !== undefined && now - uncertaintyMs < notBefore) {
    words.push(`not before ${new Date(notBefore).toISOString()}`);
  }
  if (notAfter !== undefined && now + uncertaintyMs >= notAfter) {
    words.push(`not after ${new Date(notAfter).toISOString()}`);
  }
  if (words.length === 0) {
    for (const window of windows) words.push(`window ${window.text} is closed at ${at}`);
  }
  return words;
}
