/** Reports what is left of the active policy's budgets, which of their counters are low, and which limits are used up. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import { periodCounter, periodOf } from '../../../../policy/counting/calendar-period.ts';
import type { Budget, Limit, PolicySet } from '../../../../policy/decision.ts';
import { isCounterOfKey, partsOfSubject } from '../../../../policy/rule/counter-subject.ts';
import { periodText } from '../../../../policy/rule/describe-limit.ts';
import { matchesPattern } from '../../../../policy/rule/pattern.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { BudgetCounter__Output as Counter } from '../../../proto/gen/lastmile/v1/BudgetCounter.ts';
import type { Cluster } from '../../../state/cluster/cluster.ts';
import type { BudgetUsage, SubjectUsage } from '../../../state/tables/budget-usage.ts';
import type { CarriedCounts } from './carried-counts.ts';
import type { Charge } from './charges.ts';
import type { WindowReader } from './memory-limits.ts';
import type { ChargedPeriod, PeriodSelector } from './period-selector.ts';
import { isLossWatched, isWatchedBudget, watchedSubjects } from './watched-budgets.ts';

interface BudgetSurveyOptions {
  readonly policy: () => Pick<PolicySet, 'budgets' | 'limitsAt'>;
  readonly usage: BudgetUsage;
  readonly carried?: Pick<CarriedCounts, 'formerBudgets' | 'withCarried'>;
  readonly periods: Pick<PeriodSelector, 'select'>;
  readonly windows: WindowReader;
  readonly clock: { now(): number; steadyNow(): number };
  readonly cluster: Pick<Cluster, 'catchUp'> | undefined;
  readonly hasActiveVersion: (key: string) => boolean;
}

interface Counters {
  /** Low counters first, then lost ones, then by the share that is left. */
  readonly counters: readonly Counter[];
  readonly omitted: number;
}

const LOW_FROM_SHARE = 0.8;
const SLICE_MS = 2;

/** Requests do nothing for it. It reads the stored counters in short slices, so that they do not wait for it either. */
export class BudgetSurvey {
  readonly #options: BudgetSurveyOptions;

  constructor(options: BudgetSurveyOptions) {
    this.#options = options;
  }

  /**
   * Lists at most `most` counters. A budget that nobody has used has one, without a subject.
   * With `key`, lists only the budgets that are enforced for that key, without the counters of other keys.
   */
  async list(
    isSelected: (name: string) => boolean,
    most: number,
    key = '',
  ): Promise<Counters & { isStale: boolean }> {
    const isStale = !(await this.#catchUp());
    const budgets = this.#options.policy().budgets();
    const selected = budgets.filter(
      (budget) => isSelected(budget.name) && (key === '' || budget.rules.some((rule) => namesKey(rule, key))),
    );
    return { ...(await this.#survey(this.#pages(selected, key), () => true, most)), isStale };
  }

  /**
   * Lists at most `most` counters of budgets and rate limits that refuse requests now. A counter without a subject
   * refuses every request under its limit.
   */
  async usedUp(
    isSelected: (name: string) => boolean,
    most: number,
    key = '',
  ): Promise<Counters & { isStale: boolean }> {
    const isStale = !(await this.#catchUp());
    const { policy, clock } = this.#options;
    const selected = policy()
      .limitsAt(clock.now())
      .filter(({ name }) => isSelected(name))
      .map((one) => ({ ...one, rules: one.rules.filter((rule) => key === '' || namesKey(rule, key)) }))
      .filter(({ rules }) => rules.length > 0);
    return { ...(await this.#survey(this.#usedUpPages(selected, key), () => true, most, byReset)), isStale };
  }

  /** Lists at most `most` low counters, from the local state or replica. */
  low(most: number): Promise<Counters> {
    const { policy, clock } = this.#options;
    const budgets = policy().budgets();
    const watched = budgets.filter((budget) => isWatchedBudget(budget) || isLossWatched(budget, clock.now()));
    return this.#survey(this.#pages(watched, ''), ({ isLow }) => isLow, most);
  }

  async #catchUp(): Promise<boolean> {
    try {
      await this.#options.cluster?.catchUp();
      return true;
    } catch (error) {
      if (error instanceof Failure && error.reason === 'STATE_UNAVAILABLE') return false;
      throw error;
    }
  }

  async #survey(
    pages: Iterable<readonly Counter[]>,
    keeps: (one: Counter) => boolean,
    most: number,
    order: (a: Counter, b: Counter) => number = byUrgency,
  ): Promise<Counters> {
    // The sort is stable, so equal counters stay in the policy's order.
    const firstOf = (all: Counter[]): Counter[] => all.sort(order).slice(0, most);
    let counters: Counter[] = [];
    let total = 0;
    let until = performance.now() + SLICE_MS;
    for (const page of pages) {
      const kept = page.filter(keeps);
      total += kept.length;
      counters.push(...kept);
      if (counters.length > 2 * most) counters = firstOf(counters);
      if (performance.now() < until) continue;
      await nextTurn();
      until = performance.now() + SLICE_MS;
    }
    return { counters: firstOf(counters), omitted: Math.max(0, total - most) };
  }

  *#pages(budgets: readonly Budget[], key: string): Generator<readonly Counter[]> {
    for (const budget of budgets) yield* this.#pagesOf(budget, key);
  }

  *#usedUpPages(limits: readonly Budget[], key: string): Generator<readonly Counter[]> {
    for (const one of limits) {
      const { perMs } = one.limit;
      const pages = perMs === undefined ? this.#pagesOf(one, key) : this.#fullWindows(one, perMs, key);
      for (const page of pages) {
        yield page.filter(({ left, subject }) => left === 0 && isInRules(one, subject));
      }
    }
  }

  /** Asks the counters that decide requests, so it also sees the uses before a restart and under a former name. */
  *#fullWindows(budget: Budget, perMs: number, key: string): Generator<readonly Counter[]> {
    const { windows, carried, clock } = this.#options;
    const { limit } = budget;
    const forAll: Charge = { limit, subject: '', amount: 1 };
    const charge = carried?.withCarried(forAll) ?? forAll;
    const ifFull = (subject: string): Counter[] => {
      const waitMs = windows.waitMs({ ...charge, subject }, clock.steadyNow());
      if (waitMs === undefined) return [];
      const resetsAt = Number.isFinite(waitMs) ? new Date(clock.now() + waitMs).toISOString() : '';
      return [{ ...unusedCounter(budget, undefined), subject, used: limit.max, left: 0, resetsAt }];
    };
    // A cluster holds a window for every subject while a lost member's uses are unknown.
    const whole = ifFull('');
    yield whole;
    if (whole.length > 0) return;
    const ids = [limit.id, ...(charge.formerWindows ?? [])];
    for (const subject of new Set(ids.flatMap((id) => windows.subjectsOf(id, perMs, clock.steadyNow())))) {
      if (key === '' || isCounterOfKey(limit, subject, key)) yield ifFull(subject);
    }
  }

  *#pagesOf(budget: Budget, key: string): Generator<readonly Counter[]> {
    const { usage, periods, clock, hasActiveVersion } = this.#options;
    const { limit } = budget;
    const period = limit.calendar && periods.select(limit.id, limit.calendar);
    const id = period === undefined ? limit.id : periodCounter(limit.id, period.name);
    const unused = unusedCounter(budget, period);
    const ids = [id, ...(this.#options.carried?.formerBudgets(limit, period?.name) ?? [])];
    if (ids.some((one) => usage.isSpent(one))) {
      const isLow = isLossWatched(budget, clock.now());
      yield [{ ...unused, used: limit.max, left: 0, isLost: true, isLow }];
      return;
    }
    if (period?.isUsable === false) {
      yield [{ ...unused, left: 0 }];
      return;
    }
    const lowFrom = lowShare(limit, period, clock.now()) * limit.max;
    const isWatched = watchedSubjects(budget, hasActiveVersion);
    const counterOf = ({ subject, used }: SubjectUsage): Counter => {
      const left = Math.max(0, limit.max - used);
      return { ...unused, subject, used, left, isLow: used >= lowFrom && isWatched(subject) };
    };
    let isUsed = false;
    for (const rows of usage.pages(...ids)) {
      const selected = key === '' ? rows : rows.filter(({ subject }) => isCounterOfKey(limit, subject, key));
      isUsed ||= selected.length > 0;
      yield selected.map(counterOf);
    }
    if (!isUsed) yield [unused];
  }
}

function namesKey({ keys }: Budget['rules'][number], key: string): boolean {
  const segments = key.split('/');
  return keys.some((pattern) => matchesPattern(pattern, segments));
}

/** A counter outlives the place of its workload or key in a rule, and then refuses nobody. */
function isInRules({ limit, rules }: Budget, subject: string): boolean {
  const { workload, key } = partsOfSubject(limit, subject);
  const segments = workload.split('/').slice(2);
  return rules
    .filter((rule) => key === '' || namesKey(rule, key))
    .some(({ workloads }) => workload === '' || workloads.some((one) => matchesPattern(one, segments)));
}

function unusedCounter({ name, limit }: Budget, period: ChargedPeriod | undefined): Counter {
  const { by, unit, max } = limit;
  return {
    limit: name,
    subject: '',
    by,
    unit,
    per: periodText(limit),
    max,
    used: 0,
    left: max,
    period: period?.name ?? '',
    resetsAt: period === undefined ? '' : new Date(period.resetsAt).toISOString(),
    isLow: false,
    isLost: false,
  };
}

/** A calendar budget is not low while the used share is below the elapsed share of its period, because it will last. */
function lowShare({ calendar }: Limit, period: ChargedPeriod | undefined, now: number): number {
  if (calendar === undefined) return LOW_FROM_SHARE;
  const { name, startsAt, endsAt } = periodOf(calendar, now);
  if (name !== period?.name) return LOW_FROM_SHARE;
  return Math.max(LOW_FROM_SHARE, (now - startsAt) / (endsAt - startsAt));
}

/** Lifetime budgets come last, because a pool of one-time keys has thousands that are meant to be used up. */
function byReset(a: Counter, b: Counter): number {
  return Number(a.resetsAt === '') - Number(b.resetsAt === '') || byUrgency(a, b);
}

/** Only the first few counters get an alarm of their own, and that of a lost count is the more severe. */
function byUrgency(a: Counter, b: Counter): number {
  if (a.isLow !== b.isLow) return Number(b.isLow) - Number(a.isLow);
  if (a.isLost !== b.isLost) return Number(b.isLost) - Number(a.isLost);
  return a.left / a.max - b.left / b.max;
}
