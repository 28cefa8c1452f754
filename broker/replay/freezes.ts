/** Freezes: a row that is not there lets a frozen workload in. */

import type { Entry } from '../audit/entry/entry-format.ts';
import type { FreezeRow, FreezeRows } from '../state/freeze-rows.ts';
import type { Differences, Replayer } from './differences.ts';
import { Restrictions } from './restrictions.ts';

export class FreezeReplay implements Replayer {
  readonly #rows: Pick<FreezeRows, 'all' | 'put'>;
  readonly #frozen = new Restrictions<FreezeRow>();

  constructor(rows: Pick<FreezeRows, 'all' | 'put'>) {
    this.#rows = rows;
  }

  look(entry: Entry): void {
    if (entry.kind !== 'freeze' && entry.kind !== 'unfreeze') return;
    const { what, whom, why } = entry.detail ?? {};
    if (typeof what !== 'string' || typeof whom !== 'string') return;
    const about = `${what} ${whom}`;
    if (entry.kind === 'unfreeze') {
      this.#frozen.allow(about, entry);
      return;
    }
    const reason = typeof why === 'string' ? why : '';
    this.#frozen.forbid(
      about,
      { kind: what, subject: whom, reason, by: entry.subject, since: entry.time },
      entry,
    );
  }

  settle(differences: Differences): void {
    const there = new Map(this.#rows.all().map((row) => [`${row.kind} ${row.subject}`, row]));
    for (const { about, value, ...place } of this.#frozen.held()) {
      if (there.has(about)) continue;
      this.#rows.put(value);
      differences.add('freeze', about, place);
    }
    for (const { about, ...place } of this.#frozen.lifted())
      if (there.has(about)) differences.add('lifted', `freeze of ${about}`, place);
  }
}
