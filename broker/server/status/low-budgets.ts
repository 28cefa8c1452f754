/** Warns before a budget is exhausted. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { messageOf } from '../../base/unknown.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { BudgetSurvey } from '../../keyuse/enforcement/rate-limits/budget-survey.ts';

const LIMITS = 'policy:rules[].limits';
const SHOWN = 3;
/** A budget can have a counter for each workload and key. */
const MAX_READ = 1000;

type LowCounters = Awaited<ReturnType<BudgetSurvey['low']>>;
type Counter = LowCounters['counters'][number];

export async function lowBudgetAlarms(budgets: Pick<BudgetSurvey, 'low'>): Promise<Alarm[]> {
  try {
    return alarmsOf(await budgets.low(MAX_READ));
  } catch (error) {
    const summary = `the budgets cannot be read: ${messageOf(error)}`;
    const remedy: Remedy = [
      { page: 'docs/runbooks/alerts.md#restart-the-broker', note: "repair the state's disk, and restart" },
      { page: 'docs/reference/recovery.md#restore-only-the-state', when: 'state.db is damaged' },
    ];
    return [alarm('budgets-unreadable', { summary, remedy })];
  }
}

/** Returns undefined if the budgets could not be read. */
export function lowCounterCount(alarms: readonly Alarm[]): number | undefined {
  if (alarms.some(({ id }) => id === 'budgets-unreadable')) return undefined;
  return alarms
    .filter(({ id }) => id === 'budget-low' || id === 'budget-count-lost')
    .reduce((sum, { count = 1 }) => sum + count, 0);
}

function alarmsOf({ counters, omitted }: LowCounters): Alarm[] {
  const found = counters.slice(0, SHOWN).map(counterAlarm);
  const others = counters.slice(SHOWN);
  if (others.length === 0) return found;
  const count = others.length + omitted;
  const more = alarm('budget-low', {
    about: [...new Set(others.map(({ limit }) => limit))],
    summary: `more budgets are low: ${count} besides those shown`,
    remedy: [
      { command: lastmileLine`policy limits`, note: 'list them' },
      { page: 'docs/runbooks/alerts.md#a-budget-is-low' },
    ],
  });
  return [...found, { ...more, count }];
}

function counterAlarm({ limit, subject, left, max, unit, resetsAt, isLost }: Counter): Alarm {
  const about = [limit];
  const budget = subject === '' ? `the budget ${limit}` : `the budget ${limit} for ${subject}`;
  if (isLost) {
    const summary = `${budget} is used up, because its count was lost`;
    return alarm('budget-count-lost', { about, summary, remedy: lostCountRemedy(limit, resetsAt) });
  }
  const summary = `${budget} has ${left} of ${max} ${unit} left`;
  const raise = {
    setting: LIMITS,
    when: 'the use is expected',
    note: `raise the \`max\` of ${limit}, or remove the rule`,
  };
  return alarm('budget-low', {
    about,
    summary,
    remedy: resetsAt === '' ? [raise] : [raise, { untilMs: Date.parse(resetsAt) }],
  });
}

function lostCountRemedy(limit: string, resetsAt: string): Remedy {
  if (resetsAt === '') {
    return [
      {
        setting: LIMITS,
        note: `raise the \`epoch\` of the limit ${limit}, and set its \`max\` to what should remain`,
      },
    ];
  }
  return [
    {
      page: 'docs/reference/recovery.md#bridge-a-calendar-budget',
      when: 'the budget is needed before its next period',
    },
    { untilMs: Date.parse(resetsAt) },
  ];
}
