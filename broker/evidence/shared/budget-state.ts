/** Names the state of a budget's counter, for `policy limits` and the console. */

import type { BudgetCounter__Output } from '../../proto/gen/lastmile/v1/BudgetCounter.ts';

export function budgetState({ isLost, isLow, left, used }: BudgetCounter__Output): string {
  if (isLost) return 'used up: its count was lost';
  if (left === 0) return used === 0 ? 'not open: the clock is uncertain' : 'used up';
  return isLow ? 'low' : 'ok';
}
