/** Selects the period that a calendar limit is charged to, from the clock and the periods that are already open. */

import { type CalendarPeriod, periodNamed, periodOf } from '../../../../policy/counting/calendar-period.ts';
import type { LimitCalendar } from '../../../../policy/decision.ts';
import type { CalendarBudgets } from '../../../state/tables/calendar-budgets.ts';

export interface ChargedPeriod {
  readonly name: string;
  /** False if the period admits nothing: it is closed, or the clock is too uncertain to open it. */
  readonly isUsable: boolean;
  /** When the next period is expected to open, in Unix milliseconds, and the time until then. */
  readonly resetsAt: number;
  readonly waitMs: number;
  /** True if clock uncertainty or unseen time postpones that by more than a minute. */
  readonly isPostponed: boolean;
}

/** See `BrokerClock`. */
interface PeriodClock {
  now(): number;
  steadyNow(): number;
  uncertaintyMs(since?: CalendarPeriod): number;
  unseenMs(since: CalendarPeriod): number;
}

/** When a period can open. */
interface Opening {
  readonly period: CalendarPeriod;
  readonly at: number;
}

const MINUTE_MS = 60_000;

/**
 * The first charge to a period opens it and closes all earlier ones, atomically and for the whole cluster.
 *
 * - A period opens only when it has certainly begun, and the one before it has certainly ended. Until then, the earlier
 *   period is charged.
 * - A clock that shows a closed period, or the one just before an open period, is behind. The open period is charged.
 * - A period that a wrong clock opened far ahead closes none of those in between, so each of them opens on time.
 */
export class PeriodSelector {
  readonly #budgets: CalendarBudgets;
  readonly #clock: PeriodClock;
  readonly #startedMs: number;

  constructor(budgets: CalendarBudgets, clock: PeriodClock) {
    this.#budgets = budgets;
    this.#clock = clock;
    this.#startedMs = clock.steadyNow();
  }

  /** Reads the local replica and writes nothing. @throws if the state database cannot be read */
  select(limitId: string, calendar: LimitCalendar): ChargedPeriod {
    const now = this.#clock.now();
    const current = periodOf(calendar, now);
    const open = this.#budgets.open(limitId);
    const later = open.find((name) => name > current.name);
    if (later !== undefined) {
      const ahead = periodNamed(calendar, later);
      if (ahead.startsAt === current.endsAt) {
        return charged(later, this.#after(limitId, calendar, ahead), now);
      }
    }
    const next = this.#after(limitId, calendar, current);
    if (open.includes(current.name)) return charged(current.name, next, now);
    const unusable = (until: Opening): ChargedPeriod => ({
      ...charged(current.name, until, now),
      isUsable: false,
    });
    if (this.#budgets.isClosed(limitId, current.name)) {
      return later === undefined ? unusable(next) : charged(later, next, now);
    }
    const opening = this.#opening(limitId, current, this.#previous(limitId, calendar, current));
    if (opening.at <= now) return charged(current.name, next, now);
    const stillOpen = open.findLast((name) => name < current.name) ?? later;
    return stillOpen === undefined ? unusable(opening) : charged(stillOpen, opening, now);
  }

  #previous(limitId: string, calendar: LimitCalendar, current: CalendarPeriod): CalendarPeriod | undefined {
    const name = this.#budgets.latestBefore(limitId, current.name);
    return name === undefined ? undefined : periodNamed(calendar, name);
  }

  /**
   * Returns the period's end if unseen time may have reached it too early, and otherwise -Infinity. A restore closes
   * the period that the clock shows, so the backup's age is no reason to doubt an end that this process then sees pass.
   */
  #doubtfulEnd(limitId: string, { name, endsAt }: CalendarPeriod): number {
    const isSeenToEnd = this.#budgets.isClosed(limitId, name) && this.#runningSince() < endsAt;
    return isSeenToEnd ? Number.NEGATIVE_INFINITY : endsAt;
  }

  #runningSince(): number {
    return this.#clock.now() - (this.#clock.steadyNow() - this.#startedMs);
  }

  #after(limitId: string, calendar: LimitCalendar, previous: CalendarPeriod): Opening {
    return this.#opening(limitId, periodOf(calendar, previous.endsAt), previous);
  }

  /**
   * Time that went unseen since the previous period began may be a wrong date, so it does not count towards that
   * period's end. It stops mattering once this process has run for a whole period, so that it needs no operator.
   */
  #opening(limitId: string, period: CalendarPeriod, previous: CalendarPeriod | undefined): Opening {
    const clock = this.#clock;
    const begunAt = period.startsAt + clock.uncertaintyMs(previous);
    if (previous === undefined) return { period, at: begunAt };
    const watchedAt = this.#runningSince() + period.endsAt - period.startsAt;
    const endedAt = Math.min(this.#doubtfulEnd(limitId, previous) + clock.unseenMs(previous), watchedAt);
    return { period, at: Math.ceil(Math.max(begunAt, endedAt)) };
  }
}

function charged(name: string, { period, at }: Opening, now: number): ChargedPeriod {
  // Nobody knows when an unsynchronised clock recovers.
  const resetsAt = Number.isFinite(at) ? at : Math.max(period.startsAt, now + MINUTE_MS);
  const isPostponed = at - period.startsAt > MINUTE_MS;
  return { name, isUsable: true, resetsAt, waitMs: resetsAt - now, isPostponed };
}
