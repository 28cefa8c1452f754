// Original file: broker/proto/lastmile/v1/admin.proto

import type { BudgetCounter as _lastmile_v1_BudgetCounter, BudgetCounter__Output as _lastmile_v1_BudgetCounter__Output } from '../../lastmile/v1/BudgetCounter.ts';

export interface ListBudgetsResponse {
  'counters'?: (_lastmile_v1_BudgetCounter)[];
  'omitted'?: (number);
  'isStale'?: (boolean);
  'key'?: (string);
  'usedUp'?: (boolean);
  'scoped'?: (boolean);
}

export interface ListBudgetsResponse__Output {
  'counters': (_lastmile_v1_BudgetCounter__Output)[];
  'omitted': (number);
  'isStale': (boolean);
  'key': (string);
  'usedUp': (boolean);
  'scoped': (boolean);
}
