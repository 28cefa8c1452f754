/** Tells the denials of key use from the other entries that have `decision: deny`. */

import type { Reason } from '../../proto/reasons.ts';

/** The broker could not serve the request. A `refusals` entry records repeats of these as denials too. */
export const FAILURE_REASONS: readonly string[] = [
  'BUSY',
  'TOKEN_UNREACHABLE',
  'TOKEN_LOGIN_BLOCKED',
  'AUDIT_UNAVAILABLE',
  'AUDIT_INCONSISTENT',
  'STATE_UNAVAILABLE',
  'DEADLINE_EXCEEDED',
  'CANCELLED',
  'INTERNAL',
] satisfies Reason[];

/** Entries with these reasons may have `decision: deny`, but a failure or a wait for approval is not a denial. */
export const UNSERVED_REASONS: readonly string[] = [...FAILURE_REASONS, 'APPROVAL_REQUIRED' satisfies Reason];

/** Matches the operations of `refusals` entries that are not requests to use a key. */
export const NOT_KEY_USE: RegExp = /^(?:Admin|Audit|Approvals|Attestation|gateway)\./;

/** These denials do not prove that the caller is the workload, so they must not count against it. */
export const UNAUTHENTICATED: RegExp = /^(?:SVID|CREDENTIAL|EVIDENCE|PROOF)_/;

export function isDenied(decision: string, reason: string): boolean {
  return decision === 'deny' && !UNSERVED_REASONS.includes(reason);
}

/** Returns the requests that an entry stands for, by reason. Only a `refusals` entry stands for several. */
export function requestsIn(
  entry: Partial<Record<'kind' | 'reason' | 'detail', unknown>>,
): { readonly reason: string; readonly count: number }[] {
  const reason = String(entry.reason ?? '');
  if (entry.kind !== 'refusals') return [{ reason, count: 1 }];
  const { count, reasons, mixed } = (entry.detail ?? {}) as Record<string, unknown>;
  const byReason = reasons ?? mixed ?? { [reason]: count };
  return Object.entries(byReason).map(([reason, count]) => ({ reason, count: Number(count) || 1 }));
}
