/** Describes an audit entry's outcome and its cause, for every list of entries. */

import { contextEntries, contextOf } from '../../../policy/names/request-context.ts';
import { CATALOG_RECORD } from '../../audit/entry/entry-details.ts';
import { isEmergencyUse } from './emergency.ts';

export type Entry = Readonly<Record<string, unknown>>;

/** Quotes each value, so that one field cannot pose as another. */
export function describeContext(callerContext: unknown): string {
  return contextEntries(contextOf(callerContext))
    .map(([field, text]) => `${field}=${JSON.stringify(text)}`)
    .join(' ');
}

export function cell(value: unknown): string {
  return value === undefined || value === '' ? '-' : String(value);
}

export function detailOf({ detail }: Entry): Readonly<Record<string, unknown>> {
  return typeof detail === 'object' && detail !== null ? (detail as Readonly<Record<string, unknown>>) : {};
}

export function isBeginning(entry: Entry): boolean {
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
