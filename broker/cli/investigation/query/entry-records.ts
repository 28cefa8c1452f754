/** Formats audit entries as JSON Lines, CSV or OCSF events. */

import { ocsfLine } from '../../../api/egress/ocsf/event.ts';
import { FIELDS, type Field, isContextDimension, valuesOf } from '../../../audit/query/dimensions.ts';
import type { LoggedEntry } from '../../../audit/query/queries.ts';
import { type Approvers, type ApproversByEntry, NO_APPROVERS } from '../../../evidence/query/approvers.ts';
import { csvRecord, jsonLine } from '../../shared/output.ts';

type Format = 'table' | 'jsonl' | 'csv';
/** Only entries have an OCSF form. */
export type EntryFormat = Format | 'ocsf';

/** These follow the digests, because scripts may read the other columns by position. */
const CONTEXT_COLUMNS = (Object.keys(FIELDS) as Field[]).filter(
  (name) => isContextDimension(name) || name === 'encryption',
);
const COLUMNS = (Object.keys(FIELDS) as Field[]).filter(
  (name) => !CONTEXT_COLUMNS.includes(name) && name !== 'credentialKey',
);

export const CSV_HEADER: string = csvRecord([
  'leaf',
  'time',
  ...COLUMNS,
  'input',
  'output',
  ...CONTEXT_COLUMNS,
]);

export const FORMAT = {
  help: 'output format',
  choices: ['table', 'jsonl', 'csv'],
  default: 'table',
  conflicts: ['json'],
} as const;

export const ENTRY_FORMAT = { ...FORMAT, choices: [...FORMAT.choices, 'ocsf'] } as const;

interface RecordSource {
  /** The entry's log, which an OCSF event names. */
  readonly origin: string | undefined;
  /** Only CSV needs them. */
  readonly approvers: ApproversByEntry | undefined;
}

export function entryRecord(
  logged: LoggedEntry,
  format: Exclude<EntryFormat, 'table'>,
  { origin, approvers }: RecordSource,
): string {
  if (format === 'ocsf') return `${ocsfLine(Buffer.from(logged.bytes).toString(), origin)}\n`;
  if (format === 'csv') return csvRow(logged, approvers?.get(logged.entry) ?? NO_APPROVERS);
  return jsonLine(logged.entry);
}

function csvRow({ leafIndex, entry }: LoggedEntry, { approvers, unreadVotes }: Approvers): string {
  const voters = [...approvers, ...unreadVotes.map((leaf) => `unknown(${leaf})`)];
  const cell = (field: Field): string =>
    (field === 'approver' ? [...valuesOf(entry, field), ...voters] : valuesOf(entry, field)).join(' ');
  // Use hex, like sha256sum. Base64url may start with a minus sign, which a spreadsheet treats as a formula.
  const digests = [entry.input, entry.output].map((content) =>
    Buffer.from(content?.sha256 ?? '', 'base64url').toString('hex'),
  );
  return csvRecord([leafIndex, entry.time, ...COLUMNS.map(cell), ...digests, ...CONTEXT_COLUMNS.map(cell)]);
}
