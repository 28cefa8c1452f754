/** Connects the search for unknown key versions to the state that adopting or dismissing them needs. */

import type { UnknownVersionParts } from '../../api/control/keys/unknown-version-service.ts';
import type { LogQueries } from '../../audit/query/queries.ts';
import { loggedStates } from '../../keys/unknown/logged-states.ts';
import type { UnknownVersions } from '../../keys/unknown/unknown-versions.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { Dismissals } from '../../state/tables/object-dismissals.ts';

export function adoptionParts(
  versions: UnknownVersions,
  store: StateStore,
  log: () => LogQueries,
): UnknownVersionParts {
  const dismissals = new Dismissals(store);
  versions.isDismissed = (object) => dismissals.has(object);
  return {
    versions,
    dismissals,
    budgets: portOf(BudgetRows, store),
    loggedStates: (key) => loggedStates(log(), key),
  };
}
