/** Check 5: a healthy deployment raises no alarm. Sorts the alarms of `status` by their IDs. */

import type { Model } from './model.ts';

/** As `status --json` prints it. Exactly one of the first four fields is set. */
export interface RemedyStep {
  readonly command?: string;
  readonly setting?: string;
  readonly untilMs?: number | string;
  readonly page?: string;
  readonly when?: string;
}

export interface Alarm {
  readonly id: string;
  readonly about: readonly string[];
  readonly summary: string;
  readonly remedy: readonly RemedyStep[];
}

/** These describe the simulated configuration, and are always true. */
const FACTS = ['backup-old', 'cluster-rules-need-database', 'token-without-usage-log', 'log-not-witnessed'];

/** These ask for routine work, or remind operators of what they did. Their remedies must end them like any other's. */
const REMINDERS = [
  'approvals-waiting',
  'client-certificate-about-to-expire',
  'cluster-policy-staged',
  'key-pool-low',
  'key-versions-stay-active',
  'pin-old',
  'renewal-ca-missing',
  'renewal-expired',
  'renewal-stopped',
  'restore-encryption-disabled',
  'restore-rotation-paused',
  'rotation-awaits-clients',
  'rotation-awaits-confirmation',
  'rotation-awaits-signers',
  'rotation-key-out-of-use',
  'rotation-needs-confirmation',
  'rotation-needs-issuer-certificate',
  'rotation-stopped',
  'rotation-version-lost',
  'token-drained',
  'token-drained-long',
  // Random workloads really do behave unusually. The action `renew` checks for false reports of a copy.
  'anomalies-on-member',
  'anomaly-alert',
  'anomaly-notice',
  'credential-copied',
];

/** The reasons for late work that operators cause, or that the manual states. */
const DELAYS = [
  'destruction-has-gaps',
  'destruction-loses-data',
  'destruction-still-read',
  'key-change-awaits-final-log',
  'key-change-frozen',
  'key-change-postponed',
  'key-change-token-draining',
  'rotation-paused',
  'rotation-postponed-by-restore',
  'rotation-version-suspended',
];

export function alarmsOf({ alarms }): Alarm[] {
  return alarms.filter(({ id }) => !FACTS.includes(id)).map((alarm) => ({ about: [], ...alarm }));
}

export function describeAlarm({ id, summary }: Alarm): string {
  return `${id}: ${summary}`;
}

/** A member that crashed while it created a key cannot tell whether a peer uses the object, which its peers find. */
function isAboutLeftover({ id, about }: Alarm, statuses): boolean {
  if (id === 'leftover-may-be-used') return true;
  if (id !== 'key-versions-unknown') return false;
  const leftovers = statuses.flatMap(alarmsOf).filter((one) => one.id === 'leftover-may-be-used');
  return about.every((key) => leftovers.some(({ summary }) => summary.includes(` ${key}#`)));
}

/** An operator can take the last active version out of use after a newer one was adopted. */
function isAboutDisabledKeys({ about }: Alarm, restrictions: Model['restrictions']): boolean {
  return about.length > 0 && about.every((key) => restrictions.mayHaveDisabled(key));
}

/** `statuses` has the status of every member. */
export function checkAlarms({ restrictions, situation, verdicts, clocks }: Model, status, statuses): void {
  for (const alarm of alarmsOf(status)) {
    const { id } = alarm;
    if (REMINDERS.includes(id)) continue;
    if (id === 'quorum-frozen' && restrictions.subjects('freeze approver').length > 0) continue;
    if (id === 'key-inactive-after-adoption' && isAboutDisabledKeys(alarm, restrictions)) continue;
    if (id === 'clock-unseen-time' && clocks.unseenAt >= 0) continue;
    if (situation.hasCrashed && isAboutLeftover(alarm, statuses)) verdicts.excuse('leftoverObjects');
    else if (DELAYS.includes(id)) verdicts.excuse('delayedWork');
    else verdicts.violation('false-alarm', describeAlarm(alarm));
  }
}
