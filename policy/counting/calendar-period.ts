/** Divides time into the days, weeks, months, quarters or years of a time zone, and names the counter of each period. */

import type { LimitCalendar } from '../decision.ts';
import { isTimeZone } from '../rule/windows.ts';

export interface CalendarPeriod {
  /** `2027`, `2027-Q1` or `2027-03`, and the first day, such as `2027-03-01`, for a day or a week. Names sort by time. */
  readonly name: string;
  /** Unix milliseconds. `endsAt` is exclusive. */
  readonly startsAt: number;
  readonly endsAt: number;
}

const LENGTHS = {
  day: { days: 1 },
  week: { weeks: 1 },
  month: { months: 1 },
  quarter: { months: 3 },
  year: { years: 1 },
} as const;
const CALENDAR_COUNTER = /^((?:[^/]+\/){3}([a-z]+)\/([^@]+))(?:@[\dQ-]+)?$/;

// Two periods per calendar are enough: a charge concerns the present one and the next, and a policy names few zones.
const recent = new Map<string, readonly CalendarPeriod[]>();

export function isCalendarUnit(text: string): text is LimitCalendar['unit'] {
  return Object.hasOwn(LENGTHS, text);
}

/** True for two names of one zone, such as `UTC` and `Etc/UTC`. */
export function isSameZone(a: string, b: string): boolean {
  return a === b || new Temporal.ZonedDateTime(0n, a).equals(new Temporal.ZonedDateTime(0n, b));
}

/** Returns the period that contains `now`. A week starts on Monday. */
export function periodOf(calendar: LimitCalendar, now: number): CalendarPeriod {
  const key = `${calendar.unit} ${calendar.zone}`;
  const known = recent.get(key) ?? [];
  const found = known.find(({ startsAt, endsAt }) => startsAt <= now && now < endsAt);
  if (found !== undefined) return found;
  const local = Temporal.Instant.fromEpochMilliseconds(Math.floor(now)).toZonedDateTimeISO(calendar.zone);
  const first = firstDay(calendar, local.toPlainDate());
  let period = periodFrom(calendar, first);
  // A zone that sets its clocks back just after midnight shows the previous date again.
  if (now >= period.endsAt) period = periodFrom(calendar, first.add(LENGTHS[calendar.unit]));
  recent.set(key, [period, ...known.slice(0, 1)]);
  return period;
}

/** Reverses `CalendarPeriod.name`. */
export function periodNamed(calendar: LimitCalendar, name: string): CalendarPeriod {
  return periodFrom(calendar, firstDayNamed(calendar, name));
}

function firstDayNamed({ unit }: LimitCalendar, name: string): Temporal.PlainDate {
  if (unit === 'year') return Temporal.PlainDate.from(`${name}-01-01`);
  if (unit === 'month') return Temporal.PlainDate.from(`${name}-01`);
  if (unit !== 'quarter') return Temporal.PlainDate.from(name);
  const [year, quarter] = name.split('-Q');
  return new Temporal.PlainDate(Number(year), 3 * Number(quarter) - 2, 1);
}

function periodName(unit: LimitCalendar['unit'], first: Temporal.PlainDate): string {
  if (unit === 'year') return String(first.year);
  if (unit === 'quarter') return `${first.year}-Q${Math.ceil(first.month / 3)}`;
  if (unit === 'month') return first.toPlainYearMonth().toString();
  return first.toString();
}

function firstDay({ unit }: LimitCalendar, day: Temporal.PlainDate): Temporal.PlainDate {
  if (unit === 'year') return day.with({ month: 1, day: 1 });
  if (unit === 'quarter') return day.with({ month: day.month - ((day.month - 1) % 3), day: 1 });
  if (unit === 'month') return day.with({ day: 1 });
  if (unit === 'week') return day.subtract({ days: day.dayOfWeek - 1 });
  return day;
}

function periodFrom({ unit, zone }: LimitCalendar, first: Temporal.PlainDate): CalendarPeriod {
  return {
    name: periodName(unit, first),
    startsAt: first.toZonedDateTime(zone).epochMilliseconds,
    endsAt: first.add(LENGTHS[unit]).toZonedDateTime(zone).epochMilliseconds,
  };
}

/** Names the budget of one period of a calendar limit. */
export function periodCounter(limitId: string, period: string): string {
  return `${limitId}@${period}`;
}

/** Reads the id of a calendar limit, or the counter of one of its periods. Returns undefined for any other counter. */
export function calendarLimitOf(counter: string): { id: string; calendar: LimitCalendar } | undefined {
  const [, id = '', unit = '', zone = ''] = CALENDAR_COUNTER.exec(counter) ?? [];
  if (!isCalendarUnit(unit) || !isTimeZone(zone)) return undefined;
  return { id, calendar: { unit, zone } };
}
