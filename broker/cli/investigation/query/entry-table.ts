/** Formats audit entries as a summary table. */

import { contextEntries, contextOf } from '../../../../policy/names/request-context.ts';
import { recordedEncryption } from '../../../../policy/replay/replay-inputs.ts';
import { recordedAttested } from '../../../../policy/schema/identity-schema.ts';
import { CATALOG_RECORD } from '../../../audit/entry/entry-details.ts';
import { isEmergencyUse } from '../../../evidence/query/emergency.ts';
import type { ManifestCause } from '../../../evidence/query/manifest-causes.ts';
import { table } from '../../shared/output.ts';

export type Entry = Readonly<Record<string, unknown>>;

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

/** Quotes each value, so that one field cannot pose as another. */
export function describeContext(callerContext: unknown): string {
  return contextEntries(contextOf(callerContext))
    .map(([field, text]) => `${field}=${JSON.stringify(text)}`)
    .join(' ');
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

/** Returns the OUTCOME cell. Only an ordinary request that succeeded is shown as `allow`. */
export function outcomeOf(entry: Entry): string {
  if (isCatalogRecord(entry)) return entry['decision'] === 'allow' ? 'recorded' : 'withdrawn';
  if (entry['decision'] !== 'allow') return cell(entry['decision']);
  if (isBeginning(entry)) return 'begun';
  if (detailOf(entry)['valid'] === false) return 'invalid';
  if (entry['reason'] !== undefined) return 'failed';
  if (isVoteAgainst(entry)) return 'rejected';
  return isEmergencyUse(entry) ? 'emergency' : 'allow';
}

/** The format of such an entry has a reason, although nothing failed. */
function isCatalogRecord({ kind, operation }: Entry): boolean {
  return kind === 'key-proof' && operation === CATALOG_RECORD;
}

/** The broker allowed the approver to reject, so the entry has `decision: allow`. */
function isVoteAgainst({ kind, operation, decision }: Entry): boolean {
  return kind === 'approval' && operation === 'Approvals.Reject' && decision === 'allow';
}

/** Returns the reason or the rule, with what the outcome leaves out. The quotes mark the approver's own words. */
export function reasonOrRule(entry: Entry): string {
  if (isCatalogRecord(entry)) return '';
  const cause = String(entry['reason'] ?? entry['rule'] ?? '');
  const { why, emergency } = detailOf(entry);
  if (isVoteAgainst(entry)) return `${cause}: ${why ? JSON.stringify(why) : 'no reason given'}`;
  if (outcomeOf(entry) === 'emergency') return cause;
  if (isEmergencyUse(entry)) return `${cause} (emergency use)`;
  const isAsked = emergency === true || Object(entry['inputs']).emergency === true;
  return isAsked ? `${cause} (emergency request)`.trimStart() : cause;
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
