/** Entries of the log as rows for people, newest first; machines have them whole, with --json. */

import { recordedAttested } from '../../../../policy/schema/identity-schema.ts';
import { table } from '../../shared/output.ts';

export type Entry = Readonly<Record<string, unknown>>;

interface ListedEntry {
  /** Where they are of several logs. */
  readonly origin?: string;
  readonly leafIndex: number;
  readonly entry: object;
}

/** A change is two entries, that it was begun and how it ended: one row, unless its end is not among these. */
export function entryTable(listed: readonly ListedEntry[]): string {
  const entries = listed as readonly (ListedEntry & { readonly entry: Entry })[];
  const ended = new Set(entries.map(({ origin, entry }) => `${origin} ${detailOf(entry)['begun']}`));
  const rows = entries.filter(
    ({ origin, leafIndex, entry }) => !isBeginning(entry) || !ended.has(`${origin} ${leafIndex}`),
  );
  const isOfSeveral = rows.some(({ origin }) => origin !== undefined);
  const isAttested = rows.some(({ entry }) => entry['attested'] !== undefined || entry['proof'] === true);
  return table(
    [
      ...(isOfSeveral ? ['LOG'] : []),
      'LEAF',
      'TIME',
      'OUTCOME',
      'SUBJECT',
      'OPERATION',
      'KEY',
      'WHY',
      ...(isAttested ? ['IDENTITY'] : []),
    ],
    rows.map(({ origin, leafIndex, entry }) => [
      ...(isOfSeveral ? [cell(origin)] : []),
      leafIndex,
      cell(entry['time']),
      outcomeOf(entry),
      subjectOf(entry),
      cell(entry['operation']),
      cell(entry['key']),
      whyOf(entry),
      ...(isAttested ? [identityOf(entry)] : []),
    ]),
  );
}

function cell(value: unknown): string {
  return value === undefined || value === '' ? '-' : String(value);
}

function detailOf({ detail }: Entry): Readonly<Record<string, unknown>> {
  return typeof detail === 'object' && detail !== null ? (detail as Readonly<Record<string, unknown>>) : {};
}

function isBeginning(entry: Entry): boolean {
  return detailOf(entry)['stage'] === 'begun';
}

/** What was allowed, and then did not come about, is no `allow` to who looks for what was done. */
export function outcomeOf(entry: Entry): string {
  if (entry['decision'] !== 'allow') return cell(entry['decision']);
  if (isBeginning(entry)) return 'begun';
  return entry['reason'] === undefined ? 'allow' : 'failed';
}

/** A vote is the approver's; entries of older versions have the SPIFFE ID of who brought it. */
function subjectOf(entry: Entry): string {
  const { approver } = detailOf(entry);
  return entry['kind'] === 'approval' && typeof approver === 'string'
    ? `approver/${approver}`
    : cell(entry['subject']);
}

/** `oidc from github, proof, for spiffe://…`; `audit show` has the claims. */
function identityOf(entry: Entry): string {
  const { evidence = [], onBehalfOf } = recordedAttested.safeParse(entry['attested']).data ?? {};
  const parts = evidence.map(({ kind, issuer }) => `${kind} from ${issuer}`);
  if (entry['proof'] === true) parts.push('proof');
  if (onBehalfOf !== undefined) parts.push(`for ${onBehalfOf.subject}`);
  return cell(parts.join(', '));
}

function whyOf(entry: Entry): string {
  const why = cell(entry['reason'] ?? entry['rule']);
  const { count, reasons } = detailOf(entry);
  if (entry['kind'] !== 'refusals' || typeof count !== 'number') return why;
  const each = typeof reasons === 'object' && reasons !== null ? Object.entries(reasons) : [];
  return each.length === 0
    ? `${why === '-' ? '' : `${why}, `}${count} times more`
    : each.map(([reason, times]) => `${reason} ${times}`).join(', ');
}
