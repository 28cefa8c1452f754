/** Check 5: a healthy deployment raises no alarm. Sorts the warnings of `status`, and finds the advice in them. */

import type { Model } from './model.ts';

/** These describe the simulated configuration, and are always true. */
const FACTS = [
  /^cluster: these rules need the database/,
  /^broker bypass: not observable/,
  /^log is not witnessed/,
];

/** These ask for routine work, or remind operators of what they did. Their advice must end them like any other's. */
const REMINDERS = [
  /^the key pool \S+ has \d+ unused/,
  /^the rotation of \S+ (waits|is paused)/,
  /^since the restore, encryption is disabled/,
  /^rotation plan \w+ waits/,
  /^token \S+ is draining/,
  /^the policy \S+ is being staged/,
  /^(a host of \S+ has|hosts that have) stopped renewing/,
  /^no certificate can be renewed without/,
  /^replaced versions stay active/,
  // Random workloads really do behave unusually.
  /^(cluster: )?open anomaly findings/,
];

export function warningsOf({ warnings, policyRefusal }): string[] {
  return [...warnings, policyRefusal].filter((text) => text !== '' && !FACTS.some((fact) => fact.test(text)));
}

/** Scheduled work that is overdue. */
const LATE = /^the schedule is stalled|is not destroyed yet/;
/** The reasons for late work that operators cause, or that the manual states. */
const DELAYS =
  /is paused|is frozen|is draining|is suspended|has not seen that much time pass|a restore postpones|former member|would be lost|is still read|--despite-gaps/;

/** True for work that waits for unseen time, which `clock accept` ends. */
export function isPostponement(text: string): boolean {
  return text.includes('has not seen that much time pass');
}

/** A member that crashed while it created a key cannot tell whether a peer uses the object. */
const AFTER_A_CRASH = /^an interrupted operation .*another broker may have imported it/;
/** Its peers find the object on the shared token, and must name the crash as a possible cause. */
const SEEN_BY_A_PEER = /^the tokens have unknown versions of (.*?): .*reports an interrupted operation/;

function isAboutLeftover(text: string, statuses): boolean {
  if (AFTER_A_CRASH.test(text)) return true;
  const keys = SEEN_BY_A_PEER.exec(text)?.[1].split(', ');
  if (keys === undefined) return false;
  const leftovers = statuses.flatMap(warningsOf).filter((warning) => AFTER_A_CRASH.test(warning));
  return keys.every((key) => leftovers.some((leftover) => leftover.includes(` ${key}#`)));
}

/** `statuses` has the status of every member. */
export function checkAlarms({ restrictions, situation, verdicts }: Model, status, statuses): void {
  const warnings = warningsOf(status);
  const keysIn = (text: string) => text.match(/app\/\w+/g) ?? [];
  const delayed = warnings.filter((text) => DELAYS.test(text)).flatMap(keysIn);
  for (const text of warnings) {
    if (REMINDERS.some((reminder) => reminder.test(text))) continue;
    if (
      text.startsWith('so many approvers are frozen') &&
      restrictions.subjects('freeze approver').length > 0
    )
      continue;
    if (situation.hasCrashed && isAboutLeftover(text, statuses)) verdicts.excuse('leftoverObjects');
    else if (LATE.test(text) && keysIn(text).every((key) => delayed.includes(key)))
      verdicts.excuse('delayedWork');
    else verdicts.violation('false-alarm', text);
  }
}

/** Returns the arguments of each command that the text prints. */
export function adviceIn(text: string): string[] {
  return [...text.matchAll(/`lastmile ([^`]+)`/g)].map(([, line]) =>
    line.replaceAll("'…'", 'advised').replaceAll("'", ''),
  );
}
