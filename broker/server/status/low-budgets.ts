/** Warns before a budget is exhausted. */

import { lastmile } from '../../common/command-hint.ts';
import { messageOf } from '../../common/unknown.ts';
import type { BudgetSurvey } from '../../keyuse/enforcement/rate-limits/budget-survey.ts';

const SHOWN = 3;

export async function lowBudgetWarnings(budgets: Pick<BudgetSurvey, 'low'>): Promise<readonly string[]> {
  try {
    return warningsOf(await budgets.low(SHOWN));
  } catch (error) {
    return [`the budgets cannot be read: ${messageOf(error)}`];
  }
}

function warningsOf({ counters, omitted }: Awaited<ReturnType<BudgetSurvey['low']>>): readonly string[] {
  const found = counters.map(({ limit, subject, left, max, unit, resetsAt, isLost }) => {
    const budget = subject === '' ? `the budget ${limit}` : `the budget ${limit} for ${subject}`;
    if (isLost) return `${budget} is used up, because its count was lost: ${lostCountAdvice(resetsAt)}`;
    const orWait = resetsAt === '' ? '' : `, or wait until ${resetsAt}`;
    return `${budget} has ${left} of ${max} ${unit} left: raise its \`max\` in the policy, or remove the rule${orWait}`;
  });
  if (omitted > 0) found.push(`more budgets are low: ${lastmile`policy limits`} lists the other ${omitted}`);
  return found;
}

/** A calendar limit keeps its name and `max`, which all later periods need. */
function lostCountAdvice(resetsAt: string): string {
  if (resetsAt === '') return 'rename the limit or its rule, or remove it';
  return `wait until ${resetsAt}; or, unless its rule has guards, give the rule that time as \`not-before\`, and add a copy with a new id, that time as \`not-after\` and a limit of its own whose \`max\` is what remains (docs/guides/backup-restore.md#bridge-a-calendar-budget)`;
}
