/** What reconciliation writes into the log. broker/noticing/README.md has the format. */

/** Operations of entries of the kind `token`. */
export const RECORD_OPERATION = 'reconcile';
export const FINDING_OPERATION = 'reconcile-finding';

export const AROUND = 'uses around the broker';
export const BETWEEN = 'faults between broker and worker';

/** Each kind of finding, with the comparison that it comes from and what its number counts. */
export const FINDINGS = {
  'around-the-broker': [AROUND, 'counted by the token and not asked for by the broker'],
  undecided: [AROUND, 'without an entry after a crash or a failed upgrade, which may be the broker’s own'],
  'count-broken': [AROUND, 'in the token’s own count: it was cut, replaced, set back or garbled'],
  'worker-differs': [BETWEEN, 'of difference between the worker’s counter and its answers'],
  'no-entry': [BETWEEN, 'asked of the worker that no entry tells of'],
} as const;
export type FindingKind = keyof typeof FINDINGS;

/** One line for people. `key` is empty for a finding about the whole token. */
export function describeFinding(kind: FindingKind, count: number, token: string, key: string): string {
  const [comparison, what] = FINDINGS[kind];
  const unit = `${kind === 'count-broken' ? 'break' : 'call'}${count === 1 ? '' : 's'}`;
  return `${comparison}: ${key === '' ? '' : `${key} on `}token ${token}: ${count} ${unit} ${what}`;
}
