/** Decides whether two schedules are ever open at the same instant. */

import { type Overlap, overlapOfAny, type Steps } from '../names/overlap.ts';
import { type CalendarDates, monthDayOf } from './calendar-dates.ts';
import { sampleDays, WHOLE_DAY } from './window-sets.ts';
import {
  dayOfInstant,
  isOpenAtInstant,
  isSameZone,
  offsetMs,
  openMinutes,
  type Schedule,
  type Window,
} from './windows.ts';

/** In milliseconds. `to` is exclusive. */
interface Period {
  readonly from: number;
  readonly to: number;
}

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
/** Later than any date that a policy can name. */
const END_OF_TIME = Date.UTC(10_100, 0);
/** Zones differ by up to two dates, a window can run into the next day, and most years skip 29 February. */
const MARGIN_DAYS = 4;
const ALWAYS: Window = { ...WHOLE_DAY, zone: 'UTC' };

/** Ignores the time before `now`. An absent schedule is always open. */
export function scheduleOverlap(
  a: Schedule | undefined,
  b: Schedule | undefined,
  now: number,
  steps: Steps,
): Overlap {
  const from = Math.max(now, a?.notBefore ?? now, b?.notBefore ?? now);
  const to = Math.min(a?.notAfter ?? END_OF_TIME, b?.notAfter ?? END_OF_TIME);
  if (from >= to) return 'none';
  return overlapOfAny(windowsOf(a), steps, (one) =>
    overlapOfAny(windowsOf(b), steps, (other) => {
      if (one === ALWAYS && other === ALWAYS) return 'certain';
      const overlap = overlapInZoneOf(one, other, { from, to }, steps);
      return overlap === 'possible' ? overlapInZoneOf(other, one, { from, to }, steps) : overlap;
    }),
  );
}

function windowsOf(schedule: Schedule | undefined): readonly Window[] {
  return schedule?.windows.length ? schedule.windows : [ALWAYS];
}

/** Compares by the wall clock of `own`, and confirms each shared time at a real instant. */
function overlapInZoneOf(own: Window, other: Window, period: Period, steps: Steps): Overlap {
  const { zone } = own;
  const seen = isSameZone(zone, other.zone) ? other : inAnyZone(other);
  const wall = onWallClock(period, zone);
  // The period may include only a part of its first and last day, so each is a kind of its own.
  const ends = [wall.from, wall.to]
    .map(dayOfInstant)
    .map((day) => ({ from: day, to: day, monthDay: undefined }));
  const days = sampleDays([own, seen, { ...ALWAYS, dates: ends }], steps);
  const isOpen = (window: Window, instant: number): boolean =>
    isOpenAtInstant({ windows: [window], notBefore: period.from, notAfter: period.to }, instant);
  const confirm = (start: number): Overlap => {
    const instant = start - offsetMs(zone, start);
    return isOpen(own, instant) && isOpen(other, instant) ? 'certain' : 'possible';
  };
  const overlap = overlapOfAny(days, steps, (day) =>
    overlapOfAny(sharedStarts(own, seen, day, wall), steps, confirm),
  );
  return steps.left < 0 ? 'possible' : overlap;
}

/** Includes an hour that daylight saving time repeats at either end. */
function onWallClock({ from, to }: Period, zone: string): Period {
  return {
    from: from + Math.min(offsetMs(zone, from), offsetMs(zone, from + DAY_MS)),
    to: to + Math.max(offsetMs(zone, to), offsetMs(zone, to - DAY_MS)),
  };
}

/** Returns the wall-clock times of a day, within `wall`, from which both windows are open. */
function sharedStarts(a: Window, b: Window, day: number, wall: Period): number[] {
  const at = (minute: number): number => day * DAY_MS + minute * MINUTE_MS;
  return openMinutes(a, day).flatMap((one) =>
    openMinutes(b, day).flatMap((other) => {
      const start = Math.max(wall.from, at(one.from), at(other.from));
      return start < Math.min(wall.to, at(one.to), at(other.to)) ? start : [];
    }),
  );
}

/** Returns a window that is open whenever this one is, by the wall clock of any zone. */
function inAnyZone({ dates }: Window): Window {
  return { ...ALWAYS, dates: dates?.flatMap(withMargin) };
}

function withMargin({ from, to, monthDay }: CalendarDates): CalendarDates[] {
  if (monthDay === undefined) return [{ from: from - MARGIN_DAYS, to: to + MARGIN_DAYS, monthDay }];
  const inLeapYear = dayOfInstant(Date.UTC(2028, Math.floor(monthDay / 100) - 1, monthDay % 100));
  return Array.from({ length: 2 * MARGIN_DAYS + 1 }, (_, i) => ({
    from,
    to,
    monthDay: monthDayOf(inLeapYear - MARGIN_DAYS + i),
  }));
}
