/** Restores freezes from the audit log, including their authors, because a tenant can lift its own. */

import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { FreezeRow, FreezeRows } from '../../state/tables/freeze-rows.ts';
import type { Replayer, StateDifferences } from './differences.ts';
import { Restrictions } from './restrictions.ts';

export class FreezeReplay implements Replayer {
  readonly #rows: Pick<FreezeRows, 'all' | 'put'>;
  readonly #frozen = new Restrictions<FreezeRow>();

  constructor(rows: Pick<FreezeRows, 'all' | 'put'>) {
    this.#rows = rows;
  }

  replayEntry(entry: Entry): void {
    if (entry.kind !== 'freeze' && entry.kind !== 'unfreeze') return;
    const { what, whom, why } = entry.detail ?? {};
    if (typeof what !== 'string' || typeof whom !== 'string') return;
    const about = `${what} ${whom}`;
    if (entry.kind === 'unfreeze') {
      this.#frozen.allow(about, entry);
      return;
    }
    const reason = typeof why === 'string' ? why : '';
    const row = { kind: what, subject: whom, reason, ...authorshipOf(entry) };
    this.#frozen.forbid(
      about,
      isLiftableByTenant(entry, whom) ? { ...row, replacesOnly: row.by } : row,
      entry,
    );
  }

  settle(differences: StateDifferences): void {
    const there = new Map(this.#rows.all().map((row) => [`${row.kind} ${row.subject}`, row]));
    for (const { about, value, ...place } of this.#frozen.held()) {
      const stored = there.get(about);
      // An operator's freeze replaces anyone else's, which may be a tenant's. A tenant's replaces none.
      if (stored !== undefined && (stored.by === value.by || value.replacesOnly !== undefined)) continue;
      this.#rows.put(value);
      differences.add('freeze', about, place);
    }
    for (const { about, ...place } of this.#frozen.revived((frozen) => there.get(frozen)?.since)) {
      differences.add('lifted', `freeze of ${about}`, place);
    }
  }
}

/** A restore repeats each freeze in the new log as the broker's own entry, which names the original author. */
export function freezeEntry({ kind, subject, reason, by, since }: FreezeRow): EntryDraft {
  return {
    subject: 'lastmile',
    decision: 'allow',
    performed: 'yes',
    kind: 'freeze',
    operation: 'Admin.Freeze',
    detail: { what: kind, whom: subject, why: reason, by, since },
  };
}

function authorshipOf({ subject, time, detail }: Entry): Pick<FreezeRow, 'by' | 'since'> {
  const own = { by: subject, since: time };
  if (subject !== 'lastmile') return own;
  const { by, since } = detail ?? {};
  if (typeof by !== 'string' || typeof since !== 'string') return own;
  return { by, since };
}

/** True for a freeze made under a tenant's role, `TENANT.owners`, and for the broker's own freeze of a dormant rule. */
function isLiftableByTenant({ subject, rule = '', detail }: Entry, frozen: string): boolean {
  if (subject === 'lastmile') return detail?.['what'] === 'rule';
  const tenant = /^(.+)\.owners$/.exec(rule)?.[1];
  // A platform role may have such a name too, so the frozen key, rule or approver must carry the tenant's id.
  return tenant !== undefined && (frozen.startsWith(`${tenant}/`) || frozen.startsWith(`${tenant}.`));
}
