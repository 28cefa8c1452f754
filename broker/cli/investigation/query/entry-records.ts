/** Formats audit entries as JSON Lines, CSV or OCSF events. */

import { Option } from 'commander';
import { ocsfLine } from '../../../api/egress/ocsf/event.ts';
import { FIELDS, type Field, isContextDimension, valuesOf } from '../../../audit/query/dimensions.ts';
import type { LoggedEntry } from '../../../audit/query/queries.ts';
import { csvRecord, json } from '../../shared/output.ts';

export type Format = 'table' | 'jsonl' | 'csv';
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

export function formatOption(...more: readonly EntryFormat[]): Option {
  return new Option('--format <name>', 'output format')
    .choices(['table', 'jsonl', 'csv', ...more])
    .default('table')
    .conflicts('json');
}

/** @param origin the entries' log, which an OCSF event names */
export function entryRecords(
  entries: readonly LoggedEntry[],
  format: Exclude<EntryFormat, 'table'>,
  origin?: string,
): string {
  if (format === 'ocsf') {
    return entries.map(({ bytes }) => `${ocsfLine(Buffer.from(bytes).toString(), origin)}\n`).join('');
  }
  return entries.map((logged) => (format === 'csv' ? entryRecord(logged) : json(logged.entry, 0))).join('');
}

function entryRecord({ leafIndex, entry }: LoggedEntry): string {
  // Use hex, like sha256sum. Base64url may start with a minus sign, which a spreadsheet treats as a formula.
  const digests = [entry.input, entry.output].map((content) =>
    Buffer.from(content?.sha256 ?? '', 'base64url').toString('hex'),
  );
  return csvRecord([
    leafIndex,
    entry.time,
    ...COLUMNS.map((field) => valuesOf(entry, field).join(' ')),
    ...digests,
    ...CONTEXT_COLUMNS.map((field) => valuesOf(entry, field).join(' ')),
  ]);
}
