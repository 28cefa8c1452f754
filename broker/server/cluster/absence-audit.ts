/** Audits the beginning and the end of each absence, including those that passed while this broker was stopped. */

import type { AuditLog, EntryDraft } from '../../audit/entry/entry.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { AbsenceAuditRows } from '../../state/tables/absence-audit-rows.ts';
import type { Absence } from '../../state/tables/absence-rows.ts';

interface AbsenceAuditParts {
  readonly store: StateStore;
  readonly cluster: Pick<Cluster, 'watch' | 'absences'>;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly log: Log;
}

/** An entry that cannot be written is retried after the next poll. */
export function auditAbsences({ store, cluster, audit, log }: AbsenceAuditParts): AsyncDisposable {
  const audited = new AbsenceAuditRows(store);
  let running: Promise<void> | undefined;
  let isFailing = false;

  async function auditChanges(): Promise<void> {
    for (const absence of cluster.absences()) {
      for (const state of new Set(['open', absence.state] as const)) {
        if (audited.has({ ...absence, state })) continue;
        await audit.append(entryOf({ ...absence, state }));
        audited.add({ ...absence, state });
      }
    }
  }

  async function tryAudit(): Promise<void> {
    try {
      await auditChanges();
      isFailing = false;
    } catch (error) {
      if (!isFailing) log('warn', 'cannot audit the absence of a member', { error: String(error) });
      isFailing = true;
    }
  }

  const watching = cluster.watch(() => {
    running ??= tryAudit().finally(() => {
      running = undefined;
    });
  });
  return {
    async [Symbol.asyncDispose]() {
      watching[Symbol.dispose]();
      await running;
    },
  };
}

function entryOf({ origin, since, state, dropped, lostPolicy }: Absence): EntryDraft {
  const losses = { dropped: [...dropped], ...(lostPolicy === '' ? {} : { lostPolicy }) };
  return {
    kind: 'log',
    subject: 'lastmile',
    operation: 'cluster.absence',
    decision: 'allow',
    detail: {
      member: origin,
      since: new Date(since).toISOString(),
      state,
      ...(state === 'resent' && losses),
    },
  };
}
