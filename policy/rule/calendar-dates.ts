/**
 * Parses `2026-12-24`, the inclusive range `2026-12-24..2027-01-06`, or `12-25` for every year. Days count from
 * 1970-01-01 in the proleptic Gregorian calendar. The window supplies the time zone.
 */

import { parseInstant } from '../names/instant.ts';

const DAY_MS = 86_400_000;
const EVERY_YEAR = /^(\d{2})-(\d{2})$/;

/** An inclusive range of days, or an annual date. Plain data that can cross threads. */
export interface CalendarDates {
  readonly from: number;
  readonly to: number;
  /** For an annual date, month × 100 + day (101 to 1231). `from` and `to` are then unused. */
  readonly monthDay: number | undefined;
}

export class CalendarDatesError extends Error {
  override readonly name = 'CalendarDatesError';
}

/** @throws CalendarDatesError with a message that never quotes the input */
export function parseCalendarDates(text: string): CalendarDates {
  const yearly = EVERY_YEAR.exec(text);
  if (yearly !== null) {
    // Check against a leap year, so that 29 February is valid.
    if (dayOf(`2028-${text}`) === undefined) throw new CalendarDatesError('is not a day of any year');
    return { from: 0, to: 0, monthDay: Number(yearly[1]) * 100 + Number(yearly[2]) };
  }
  const [first = '', last = first, ...rest] = text.split('..');
  const from = dayOf(first);
  const to = dayOf(last);
  if (from === undefined || to === undefined || rest.length > 0) {
    throw new CalendarDatesError(
      'is not a date: write 2026-12-24, 2026-12-24..2027-01-06, or 12-25 for every year',
    );
  }
  if (to < from) throw new CalendarDatesError('ends before it begins');
  return { from, to, monthDay: undefined };
}

function dayOf(text: string): number | undefined {
  const ms = parseInstant(`${text}T00:00:00Z`);
  return ms === undefined || ms < 0 ? undefined : ms / DAY_MS;
}

export function includesDay(dates: readonly CalendarDates[], day: number): boolean {
  let monthDay: number | undefined;
  for (const one of dates) {
    if (one.monthDay === undefined) {
      if (one.from <= day && day <= one.to) return true;
    } else {
      monthDay ??= monthDayOf(day);
      if (one.monthDay === monthDay) return true;
    }
  }
  return false;
}

export function monthDayOf(day: number): number {
  const date = new Date(day * DAY_MS);
  return (date.getUTCMonth() + 1) * 100 + date.getUTCDate();
}
