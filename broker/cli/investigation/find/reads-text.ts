/** Formats who opened stored values as text or CSV. */

import { formatCount, formatTime } from '../../../evidence/document/format.ts';
import { approversText, VERDICT_LABELS } from '../../../evidence/find/judged-finding.ts';
import type { ReadSearch } from '../../../evidence/find/reads/reads.ts';
import type { Requester } from '../../../evidence/find/reads/requests.ts';
import {
  type Caller,
  callersOf,
  codesOf,
  conclusionOf,
  DENIED_TEXT,
  notesOf,
  openedFirst,
  readerNames,
  type ValueFinding,
} from '../../../evidence/find/reads-summary.ts';
import type { Approvers } from '../../../evidence/query/approvers.ts';
import { fittedTable, list, paragraph, wrappedFields } from '../../shared/layout.ts';
import { csvRecord, table } from '../../shared/output.ts';

/** The rows of each list on a terminal. */
const BRIEF_ROWS = 10;
const CSV_COLUMNS = [
  ...['verdict', 'name', 'id', 'request', 'workload', 'onBehalfOf', 'credential', 'peer', 'count'],
  ...['first', 'last', 'leaf', 'origin', 'failed', 'approvers', 'doubts', 'caveats'],
];

export function readsText(findings: readonly ValueFinding[], search: ReadSearch, isBrief: boolean): string {
  const only = findings.length === 1 ? findings[0] : undefined;
  const callers = (title: string, all: readonly Partial<Caller>[]): string =>
    section(title, all, isBrief, (shown) =>
      shown.map((one) => callerText(one, only === undefined)).join('\n'),
    );
  const parts = [
    paragraph('', `${only?.name ?? 'Conclusion'}: ${conclusionOf(findings, search)}`, 2),
    callers('Opened by', callersOf(findings, 'readers')),
    callers('Refused, with no plaintext', callersOf(findings, 'refused')),
    callers(
      DENIED_TEXT,
      search.denied.map(({ count: _count, lastAt: _lastAt, ...denial }) => denial),
    ),
    only
      ? sealedText(only)
      : section('Values', openedFirst(findings), isBrief, (shown) => valueTable(shown, isBrief)),
    list('Limits of this answer', notesOf(findings)),
  ];
  return parts.filter((part) => part !== '').join('\n');
}

function section<T>(
  title: string,
  all: readonly T[],
  isBrief: boolean,
  format: (shown: readonly T[]) => string,
): string {
  if (all.length === 0) return '';
  const shown = isBrief ? all.slice(0, BRIEF_ROWS) : all;
  const more = all.length - shown.length;
  return (
    paragraph('', title) +
    format(shown) +
    (more > 0 ? `  and ${formatCount(more)} more; --details lists them\n` : '')
  );
}

function callerText(caller: Partial<Caller>, hasSeveralValues: boolean): string {
  const { firstAt = '', lastAt = firstAt, approvers = [], unreadVotes = [] } = caller;
  const times = new Set([firstAt, lastAt].map((time) => formatTime(time, 'second')));
  return wrappedFields([
    ['  workload', caller.workload ?? ''],
    ['  on behalf of', caller.onBehalfOf ?? ''],
    ['  credential', caller.credential ?? ''],
    ['  from', caller.peer ?? ''],
    ['  failed', caller.reason ?? ''],
    ['  approved by', approversText({ approvers, unreadVotes })],
    ['  values', hasSeveralValues ? formatCount(caller.values ?? '') : ''],
    ['  requests', formatCount(caller.count ?? '')],
    ['  when', [...times].join(' to ')],
    ['  first entry', entryName(caller)],
  ]);
}

function entryName({ leaf, origin }: Partial<Requester>): string {
  return origin ? `${leaf} in ${origin}` : String(leaf);
}

function sealedText({ reads: { sealed, rewraps } }: ValueFinding): string {
  const by =
    sealed && `${sealed.workload}, ${formatTime(sealed.firstAt, 'second')}, entry ${entryName(sealed)}`;
  return wrappedFields([
    ['Sealed by', by ?? ''],
    ['Rewraps', rewraps === 0 ? '' : `${formatCount(rewraps)}; reads of every copy count`],
  ]);
}

function valueTable(findings: readonly ValueFinding[], isBrief: boolean): string {
  const rows = findings.map(({ name, reads }) => [
    VERDICT_LABELS[reads.verdict],
    name,
    readerNames(reads).join(' '),
    codesOf(reads).join(' '),
  ]);
  const head = ['VERDICT', 'NAME', 'OPENED BY', 'LIMITS'];
  return isBrief ? fittedTable(head, rows) : table(head, rows);
}

/** Each value has a row for each of its readers and refused callers, or else one row without a request. */
export function* readsCsv(findings: readonly ValueFinding[]): Generator<string> {
  yield csvRecord(CSV_COLUMNS);
  for (const { name, id = '', reads } of findings) {
    const requests = [
      ...reads.readers.map((one) => requestCells('read', one)),
      ...reads.refused.map((one) => requestCells('refused', one)),
    ];
    const limits = [reads.doubts.join(' '), reads.caveats.join(' ')];
    const rows = requests.length === 0 ? [requestCells('', {})] : requests;
    yield rows.map((cells) => csvRecord([reads.verdict, name, id, ...cells, ...limits])).join('');
  }
}

function requestCells(kind: string, request: Partial<Requester & Approvers>): (string | number)[] {
  const { workload, onBehalfOf, credential, peer, count, firstAt, lastAt, leaf, origin, reason } = request;
  const { approvers = [], unreadVotes = [] } = request;
  const cells = [workload, onBehalfOf, credential, peer, count, firstAt, lastAt, leaf, origin, reason];
  return [kind, ...cells.map((cell) => cell ?? ''), approversText({ approvers, unreadVotes })];
}
