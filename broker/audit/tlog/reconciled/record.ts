/** Defines the entries and findings that reconciliation writes to the log (see docs/reference/audit-formats.md). */

/** Both operations appear in entries of kind `token`. */
export const RECORD_OPERATION = 'reconcile';
export const FINDING_OPERATION = 'reconcile-finding';

export const BROKER_BYPASS = 'direct HSM access';
export const WORKER_FAULTS = 'HSM calls and audit entries';

/** Maps each kind of finding to its category and a description of what it counts. */
export const FINDINGS = {
  'around-the-broker': [BROKER_BYPASS, 'counted by the token but not sent by the broker'],
  undecided: [
    BROKER_BYPASS,
    'without an entry after a crash or a failed upgrade, which may be the broker’s own',
  ],
  'count-broken': [BROKER_BYPASS, 'in the token’s own count: it was truncated, replaced, reset or corrupted'],
  'worker-differs': [WORKER_FAULTS, 'of difference between the worker’s counter and its answers'],
  'no-entry': [WORKER_FAULTS, 'sent to the worker without an audit entry'],
} as const;
export type FindingKind = keyof typeof FINDINGS;

/** Returns a one-line description for display. `key` is empty for a finding about the whole token. */
export function describeFinding(kind: FindingKind, count: number, token: string, key: string): string {
  const [comparison, what] = FINDINGS[kind];
  const unit = `${kind === 'count-broken' ? 'break' : 'call'}${count === 1 ? '' : 's'}`;
  return `${comparison}: ${key === '' ? '' : `${key} on `}token ${token}: ${count} ${unit} ${what}`;
}

/** Returns the line for a token whose use the broker cannot count, or for all tokens if none is named. */
export function describeUnobserved(token?: string): string {
  const which = token === undefined ? 'the tokens' : `token ${token}`;
  return `cannot detect ${BROKER_BYPASS}: the broker has read no usage log or counter of ${which}`;
}
