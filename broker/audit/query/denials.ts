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

/** Matches the operations of `refusals` entries that are not requests to use a key. */
export const NOT_KEY_USE: RegExp = /^(?:Admin|Audit|Approvals|Attestation|gateway)\./;

/** These denials do not prove that the caller is the workload, so they must not count against it. */
export const UNAUTHENTICATED: RegExp = /^(?:SVID|CREDENTIAL|EVIDENCE|PROOF)_/;
