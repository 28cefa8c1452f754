/** Stores and audits the links that keep counts across a policy change. */

import type { CountHistory, CountLink } from '../../../policy/load/counts.ts';
import type { AuditLog, EntryDraft } from '../../audit/entry/entry.ts';
import { BOUNDS, type Entry } from '../../audit/entry/entry-format.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { CountHistoryRows, historyRows } from '../../state/tables/count-history.ts';

const CARRY_ENTRY = { kind: 'policy', operation: 'counts.carry' } as const;
/** Leaves room in an entry's `detail` for the JSON around the links. */
const BATCH_BYTES = BOUNDS.detail - 64;

export class CountKeeper {
  readonly #store: StateStore;
  readonly #audit: Pick<AuditLog, 'append'>;
  readonly #listeners: (() => void)[] = [];

  constructor(store: StateStore, audit: Pick<AuditLog, 'append'>) {
    this.#store = store;
    this.#audit = audit;
  }

  /** Calls the listener after this broker has stored links. */
  follow(listener: () => void): void {
    this.#listeners.push(listener);
  }

  history(now: number): CountHistory {
    return new CountHistoryRows(this.#store).history(now);
  }

  /** Call it before the change is committed. A link only restricts, so it does no harm if the change then fails. */
  async keep(added: CountHistory = { links: [], retired: [] }): Promise<void> {
    const budgets = portOf(BudgetRows, this.#store);
    for (const rows of batchesOf(historyRows(added))) await budgets.raise(rows);
    for (const listener of this.#listeners) listener();
    const entries = batchesOf(added.links.map(({ to, from, until }) => [to, from, until])).map(
      (links): EntryDraft => ({
        ...CARRY_ENTRY,
        subject: 'lastmile',
        decision: 'allow',
        performed: 'yes',
        detail: { links },
      }),
    );
    for (const entry of entries) await this.#audit.append(entry);
  }
}

export function loggedLinks({ kind, operation, detail }: Entry): CountLink[] {
  if (kind !== CARRY_ENTRY.kind || operation !== CARRY_ENTRY.operation) return [];
  const links = (detail?.['links'] ?? []) as readonly (readonly [string, string, number])[];
  return links.map(([to, from, until]) => ({ to, from, until }));
}

function batchesOf<T>(items: readonly T[]): T[][] {
  const batches: T[][] = [];
  let bytes = Number.POSITIVE_INFINITY;
  for (const item of items) {
    const size = Buffer.byteLength(JSON.stringify(item)) + 1;
    if (bytes + size > BATCH_BYTES) {
      batches.push([]);
      bytes = 0;
    }
    batches.at(-1)?.push(item);
    bytes += size;
  }
  return batches;
}
