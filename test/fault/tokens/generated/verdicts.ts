/** Collects the judge's verdicts, and names the section of the manual that states each excuse. */

const DEVICE_ERRORS = 'docs/reference/device-errors.md';

export const EXCUSES = {
  'the token is quarantined': `${DEVICE_ERRORS}#quarantine`,
  'the token has not been retested since its trouble': `${DEVICE_ERRORS}#marks`,
  'a request gets one more attempt': `${DEVICE_ERRORS}#retry-and-diagnosis`,
  'the second attempt starts too late': `${DEVICE_ERRORS}#stalled-attempts`,
  'stalled calls hold the sessions': `${DEVICE_ERRORS}#stalled-attempts`,
  'the second attempt finds no free session': `${DEVICE_ERRORS}#stalled-attempts`,
  'the budget of second attempts is spent': `${DEVICE_ERRORS}#stalled-attempts`,
  'no peer could confirm the answer': `${DEVICE_ERRORS}#known-answer-tests`,
  'no peer confirms a plaintext': `${DEVICE_ERRORS}#known-answer-tests`,
  'a bypass hides behind a failed request': 'docs/guides/reconcile.md#limits',
} as const;
export type Excuse = keyof typeof EXCUSES;

export type Rule =
  | 'served'
  | 'capacity'
  | 'fair'
  | 'right'
  | 'not-slow'
  | 'not-quarantined'
  | 'reconciled'
  | 'paged'
  | 'not-paged';

export class Verdicts {
  readonly violations: { readonly rule: Rule; readonly text: string }[] = [];
  /** How often each excuse was used, and how many cases of each sort were judged. */
  readonly counts = new Map<string, number>();

  count(what: string, times = 1): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + times);
  }

  /** Records a case that breaks the rule, unless it has an excuse. */
  broken(rule: Rule, text: string, excuse?: Excuse): void {
    if (excuse === undefined) this.violations.push({ rule, text });
    else this.count(excuse);
  }
}
