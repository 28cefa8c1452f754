/** Implements the Admin RPC that lists what is left of each budget. */

import { isIdOf } from '../../../policy/tenant.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { BudgetSurvey } from '../../keyuse/enforcement/rate-limits/budget-survey.ts';
import type { OperatorMethods } from './operator-methods.ts';

const DEFAULT_LIMIT = 100;
const MAX_LIMIT = 1000;

export function serveBudgets({ serve }: OperatorMethods, budgets: BudgetSurvey): void {
  serve('Admin', 'ListBudgets', async ({ name, limit, key, usedUp }, { decision: { tenant } }) => {
    const isSelected = (one: string): boolean => {
      if (tenant !== undefined && !isIdOf(tenant, one)) return false;
      return name === '' || name === one;
    };
    const most = Math.min(limit || DEFAULT_LIMIT, MAX_LIMIT);
    const about = { key, usedUp, scoped: tenant !== undefined };
    if (usedUp) return { ...(await budgets.usedUp(isSelected, most, key)), ...about };
    const list = await budgets.list(isSelected, most, key);
    if (name !== '' && key === '' && list.counters.length === 0) {
      throw new Failure(
        'REQUEST_INVALID',
        'no lifetime or calendar budget that a rule uses has this name: omit the name to list them all',
      );
    }
    return { ...list, ...about };
  });
}
