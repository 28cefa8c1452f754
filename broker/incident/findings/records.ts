/** Defines the audit entries of findings, and keeps the findings that those entries describe. */

import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import type { Filter } from '../../audit/query/filter.ts';
import { type Severity, severityOf } from '../anomaly/severity.ts';

export const FINDING = { kind: 'log', operation: 'anomaly.finding' } as const;
export const FREEZE = { kind: 'freeze', operation: 'anomaly.freeze' } as const;
const UPDATE = { kind: 'log', operation: 'anomaly.update' } as const;
export const EXPECT = 'Admin.ExpectFindings';
export const ACKNOWLEDGE = 'Admin.AcknowledgeAnomalies';
export const RECORD_ENTRIES: Filter = {
  anyOf: [FINDING, FREEZE, UPDATE, { kind: 'method', operation: [ACKNOWLEDGE, EXPECT] }],
};

const MAX_RECORDS = 10_000;

/** The `detail` of a finding's entry. Times are RFC 3339. */
export type FindingDetail = {
  readonly id: string;
  readonly signal: string;
  readonly workload: string;
  readonly key: string;
  readonly text: string;
  readonly count: number;
  readonly firstAt: string;
  readonly lastAt: string;
  readonly leaves: readonly number[];
  readonly frozen: boolean;
  readonly severity: Severity;
  /** The prefix that a `wrong-network` finding covers. Empty if the address is unknown. */
  readonly network?: string;
  /** Why it is an alert. */
  readonly alertReason?: string;
  /** Why the broker acknowledged the finding itself. */
  readonly expected?: string;
};

/** `AnomalyFinding` in audit.proto. */
export interface FindingRecord extends FindingDetail {
  readonly leafIndex: number;
  readonly acknowledged?: true;
  readonly acknowledgedBy?: string;
  readonly acknowledgedAt?: string;
  readonly acknowledgedReason?: string;
  readonly misuse?: boolean;
  /** The destinations that have accepted a notification of it. */
  readonly notified?: readonly string[];
}

/** The key by which a role's scope applies. The other signals' figures cover all of the workload's keys. */
export function scopedKeyOf({ signal, key }: FindingDetail): string | undefined {
  return key !== '' && (signal === 'canary' || signal === 'first-use') ? key : undefined;
}

/** The subject is the broker, so the workload's own trail never reveals a finding or a canary. */
export function findingEntry(detail: FindingDetail): EntryDraft {
  return { ...FINDING, subject: 'lastmile', decision: 'allow', key: scopedKeyOf(detail), detail };
}

/** Records that a notice has become an alert, or that a destination has accepted the finding. */
export function updateEntry(
  finding: FindingDetail,
  change: { alertReason: string } | { destination: string },
): EntryDraft {
  return { ...findingEntry(finding), ...UPDATE, detail: { finding: finding.id, ...change } };
}

/** Returns the findings that the entry closed. */
export function acknowledgedIn({ operation, performed, detail }: Entry): readonly string[] {
  const ids = detail?.['ids'];
  return operation === ACKNOWLEDGE && performed === 'yes' && Array.isArray(ids) ? ids : [];
}

export class FindingRecords {
  /** Oldest first. */
  readonly #byId: Map<string, FindingRecord>;
  readonly #onDropped: () => void;

  /** @param onDropped called when an open finding is dropped for lack of room */
  constructor(records: readonly FindingRecord[], onDropped: () => void) {
    this.#byId = new Map(records.map((record) => [record.id, { ...record, severity: severityOf(record) }]));
    this.#onDropped = onDropped;
  }

  all(): FindingRecord[] {
    return [...this.#byId.values()];
  }

  get(id: string): FindingRecord | undefined {
    return this.#byId.get(id);
  }

  add(record: FindingRecord): void {
    if (this.#byId.has(record.id)) return;
    const { id, expected, firstAt } = record;
    this.#byId.set(id, { ...record, severity: severityOf(record) });
    if (expected !== undefined)
      this.update(id, {
        acknowledged: true,
        acknowledgedBy: 'lastmile',
        acknowledgedAt: firstAt,
        acknowledgedReason: expected,
      });
    if (this.#byId.size <= MAX_RECORDS) return;
    const all = this.all();
    const dropped =
      all.find(({ acknowledged }) => acknowledged) ?? all.find(({ frozen }) => !frozen) ?? all[0]!;
    this.#byId.delete(dropped.id);
    if (!dropped.acknowledged) this.#onDropped();
  }

  update(id: string, change: Partial<FindingRecord>): void {
    const record = this.#byId.get(id);
    if (record !== undefined) this.#byId.set(id, { ...record, ...change });
  }

  /** Applies an entry that matches `RECORD_ENTRIES`. Idempotent. */
  apply(entry: Entry): void {
    const { operation, detail = {}, subject, time } = entry;
    if (operation === FINDING.operation) this.add({ ...(detail as FindingDetail), leafIndex: entry.leaf });
    if (operation === FREEZE.operation) this.update(String(detail['finding']), { frozen: true });
    if (operation === UPDATE.operation) {
      const { finding, destination, alertReason } = detail as Record<string, string> & { finding: string };
      if (alertReason) this.update(finding, { severity: 'alert', alertReason });
      if (destination)
        this.update(finding, { notified: [...new Set(this.get(finding)?.notified).add(destination)] });
    }
    for (const id of acknowledgedIn(entry).filter((one) => !this.get(one)?.acknowledged))
      this.update(id, {
        acknowledged: true,
        acknowledgedBy: subject,
        acknowledgedAt: time,
        acknowledgedReason: String(detail['why']),
        misuse: detail['misuse'] === true,
      });
  }
}

/** The detector's problem after a restore. Snapshots store it and the CLI matches it, so its words are fixed. */
export function restoreNote(restoredAt: string): string {
  return `the audit log was restored at ${restoredAt}: earlier findings are in its predecessor`;
}
