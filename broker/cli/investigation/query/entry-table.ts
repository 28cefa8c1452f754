/** Formats audit entries as a summary table. */

import { recordedEncryption } from '../../../../policy/replay/replay-inputs.ts';
import { recordedAttested } from '../../../../policy/schema/identity-schema.ts';
import {
  cell,
  describeContext,
  detailOf,
  type Entry,
  isBeginning,
  outcomeOf,
  reasonOrRule,
} from '../../../evidence/query/entry-outcome.ts';
import type { ManifestCause } from '../../../evidence/query/manifest-causes.ts';
import { table } from '../../shared/output.ts';

interface ListedEntry {
  /** Set if the entries come from several logs. */
  readonly origin?: string;
  readonly leafIndex: number;
  /** In a person's activity, why the entry is theirs. */
  readonly link?: string;
  readonly entry: object;
}

/** The OPERATION and WHY cells of a runtime manifest. */
const MANIFEST_CELLS: Readonly<Record<ManifestCause, readonly [operation: string, why: string]>> = {
  'first-start': ['start', 'the log was created'],
  start: ['start', 'the broker started'],
  'start-after-crash': ['start', 'the broker started after a crash'],
  reload: ['reload', 'configuration reloaded'],
  update: ['reload', 'new manifest while running'],
  unknown: ['start or reload', 'earlier entries are missing'],
};

/** Returns the entries that get a row. The start entry of a change gets none if its end entry is also listed. */
export function entriesWithRows(listed: readonly ListedEntry[]) {
  const entries = listed as readonly (ListedEntry & { readonly entry: Entry })[];
  const ended = new Set(entries.map(({ origin, entry }) => `${origin} ${detailOf(entry)['begun']}`));
  return entries.filter(
    ({ origin, leafIndex, entry }) => !isBeginning(entry) || !ended.has(`${origin} ${leafIndex}`),
  );
}

export function entryTable(
  listed: readonly ListedEntry[],
  causes?: ReadonlyMap<object, ManifestCause>,
): string {
  const rows = entriesWithRows(listed);
  const isOfSeveral = rows.some(({ origin }) => origin !== undefined);
  const hasIndirectLink = rows.some(({ link = 'own-id' }) => link !== 'own-id' && link !== 'approver');
  const isAttested = rows.some(({ entry }) => entry['attested'] !== undefined || entry['proof'] === true);
  const hasContext = rows.some(({ entry }) => entry['callerContext'] !== undefined);
  const hasEncryption = rows.some(({ entry }) => recordedEncryption(entry['inputs']));
  const manifestCells = (entry: Entry) => {
    const cause = causes?.get(entry);
    return cause && MANIFEST_CELLS[cause];
  };
  return table(
    [
      ...(isOfSeveral ? ['LOG'] : []),
      'LEAF',
      'TIME',
      'OUTCOME',
      'SUBJECT',
      ...(hasIndirectLink ? ['LINK'] : []),
      'OPERATION',
      'KEY',
      'WHY',
      ...(isAttested ? ['IDENTITY'] : []),
      ...(hasContext ? ["CALLER'S CLAIM"] : []),
      ...(hasEncryption ? ['ENCRYPTION CONTEXT'] : []),
    ],
    rows.map(({ origin, leafIndex, link, entry }) => [
      ...(isOfSeveral ? [cell(origin)] : []),
      leafIndex,
      cell(entry['time']),
      outcomeOf(entry),
      subjectOf(entry),
      ...(hasIndirectLink ? [cell(link)] : []),
      manifestCells(entry)?.[0] ?? cell(entry['operation']),
      cell(entry['key']),
      manifestCells(entry)?.[1] ?? whyOf(entry),
      ...(isAttested ? [identityOf(entry)] : []),
      ...(hasContext ? [cell(describeContext(entry['callerContext']))] : []),
      ...(hasEncryption ? [cell(JSON.stringify(recordedEncryption(entry['inputs'])))] : []),
    ]),
  );
}

/** Attributes a vote to its approver. In some stored entries, the subject is the submitter's SPIFFE ID. */
function subjectOf(entry: Entry): string {
  const { approver } = detailOf(entry);
  return entry['kind'] === 'approval' && typeof approver === 'string'
    ? `approver/${approver}`
    : cell(entry['subject']);
}

/** Returns the IDENTITY cell, such as `oidc from github, proof, for spiffe://…`. `audit show` prints the claims. */
function identityOf(entry: Entry): string {
  const { evidence = [], onBehalfOf } = recordedAttested.safeParse(entry['attested']).data ?? {};
  const parts = evidence.map(({ kind, issuer }) => `${kind} from ${issuer}`);
  if (entry['proof'] === true) parts.push('proof');
  if (onBehalfOf !== undefined) parts.push(`for ${onBehalfOf.subject}`);
  return cell(parts.join(', '));
}

function whyOf(entry: Entry): string {
  const why = cell(reasonOrRule(entry));
  const { count, reasons } = detailOf(entry);
  if (entry['kind'] !== 'refusals' || typeof count !== 'number') return why;
  const each = typeof reasons === 'object' && reasons !== null ? Object.entries(reasons) : [];
  if (each.length > 0) return each.map(([reason, times]) => `${reason} ${times}`).join(', ');
  const repeats = count === 1 ? 'once more' : `${count} times more`;
  return why === '-' ? repeats : `${why}, ${repeats}`;
}
