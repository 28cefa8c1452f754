/** Leaves the change freezes that are over out of a comparison, so that tidying them away is no gain. */

import type { CalendarDates } from '../rule/calendar-dates.ts';
import type { Window } from '../rule/windows.ts';
import type { ComparedRule } from './compared-rules.ts';

const DAY_MS = 86_400_000;

/** Drops the deny rules that can never match again, and the past dates on which a window forbade a use. */
export function withoutPastFreezes(rules: readonly ComparedRule[], now: number): ComparedRule[] {
  return rules.flatMap((compared) => {
    const { effect, dynamic } = compared.rule;
    if (dynamic === undefined) return compared;
    const { schedule } = dynamic;
    const hasExpired = schedule.notAfter !== undefined && schedule.notAfter <= now;
    if (effect === 'deny' && hasExpired) return [];
    if (schedule.windows.length === 0) return compared;
    const windows = schedule.windows.flatMap((window): Window[] => {
      if (effect === 'allow') return [{ ...window, except: remainingDates(window.except, window, now) }];
      const dates = window.dates && remainingDates(window.dates, window, now);
      return dates?.length === 0 ? [] : [{ ...window, dates }];
    });
    if (windows.length === 0) return [];
    return {
      ...compared,
      rule: { ...compared.rule, dynamic: { ...dynamic, schedule: { ...schedule, windows } } },
    };
  });
}

function remainingDates(
  dates: readonly CalendarDates[],
  window: Window,
  now: number,
): readonly CalendarDates[] {
  if (dates.length === 0) return dates;
  const local = Temporal.Instant.fromEpochMilliseconds(Math.floor(now)).toZonedDateTimeISO(window.zone);
  const today = Date.UTC(local.year, local.month - 1, local.day) / DAY_MS;
  // Dates refer to the day on which a window starts, and an overnight one ends a day later.
  const firstDay = window.to > window.from ? today : today - 1;
  return dates.filter(({ to, monthDay }) => monthDay !== undefined || to >= firstDay);
}
