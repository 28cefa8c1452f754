/** Restores the links between counters from the audit log, so that a stale state does not reset a renamed limit or guard. */

import type { CountLink } from '../../../policy/load/counts.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { BudgetRows } from '../../state/tables/budget-rows.ts';
import { historyRows } from '../../state/tables/count-history.ts';
import { loggedLinks } from '../policy/count-keeper.ts';
import type { Replayer, StateDifferences } from './differences.ts';

export class CountLinkReplay implements Replayer {
  readonly #rows: BudgetRows;
  readonly #links: CountLink[] = [];

  constructor(rows: BudgetRows) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    this.#links.push(...loggedLinks(entry));
  }

  settle(differences: StateDifferences): void {
    if (this.#links.length === 0) return;
    const raised = this.#rows.raise(historyRows({ links: this.#links, retired: [] }));
    if (raised > 0) differences.add('budget', 'of renamed limits and guards', undefined, raised);
  }
}
