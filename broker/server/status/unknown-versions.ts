/** Raises alarms for key versions that the tokens have and the catalog lacks, and for the keys that they hold. */

import { isLogKeyName } from '../../../policy/names/key-name.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';
import { holdSteps } from '../../keys/key-hold.ts';
import type { UnknownVersions } from '../../keys/unknown/unknown-versions.ts';
import { listed } from './listed.ts';

const MAX_ADVISED = 5;
const RUNBOOK = 'docs/runbooks/snapshot-reverted.md';
/** Only the member that was creating the object knows that it is a leftover. */
const IS_LEFTOVER = "another member's status reports an interrupted operation with the same CKA_ID";

export function unknownVersionAlarms(
  unknown: Pick<UnknownVersions, 'alerts' | 'failedListings'>,
  logKey: string,
  isCluster = false,
  held: readonly KeyVersion[] = [],
): Alarm[] {
  const failures = unknown.failedListings().map(({ token, why }) => unlistedAlarm(token, why));
  const keys = [...unknown.alerts().keys()];
  if (keys.length === 0 && held.length === 0) return failures;
  const found = alarm('key-versions-unknown', {
    about: [...new Set([...keys, ...held.map(({ name }) => name)])],
    summary: [...heldSummary(held), ...unknownSummary(keys)].join('; '),
    remedy: [
      { command: lastmileLine`keys unknown`, note: 'list the versions that only the tokens have' },
      ...held.slice(0, MAX_ADVISED).flatMap(holdSteps),
      ...(keys.length === 0 ? [] : decisionSteps(keys, logKey, isCluster)),
    ],
  });
  return [found, ...failures];
}

function heldSummary(held: readonly KeyVersion[]): string[] {
  if (held.length === 0) return [];
  const versions = listed(held.map(({ name, version }) => `${name}@${version}`));
  return [
    `the restore holds ${versions}, which a newer version may have replaced after a compromise: a held version only decrypts, and is not published`,
  ];
}

function unknownSummary(keys: readonly string[]): string[] {
  if (keys.length === 0) return [];
  return [
    `the tokens have unknown versions of ${listed(keys)}: if this broker's data was reverted or restored, freezes and guess counts may be lost too; a newer version holds its key's scheduled rotation`,
  ];
}

/** Every step has a condition, because anyone with the PIN can plant an object with a version's label. */
function decisionSteps(keys: readonly string[], logKey: string, isCluster: boolean): Step[] {
  const when = "the broker's data was reverted or restored";
  const steps: Step[] = [{ page: `${RUNBOOK}#1-repeat-lost-restrictions`, when }];
  if (isCluster) steps.push({ page: `${RUNBOOK}#an-interrupted-key-creation`, when: IS_LEFTOVER });
  // A version of the log key cannot be adopted.
  const logKeys = keys.filter((key) => isLogKeyName(key, logKey));
  for (const key of logKeys) {
    steps.push({ command: lastmileLine`keys unknown ${key} --dismiss --reason '…'`, when });
  }
  if (keys.length > logKeys.length) {
    steps.push({
      command: lastmileLine`keys unknown --adopt --reason '…'`,
      when: 'your records show that the broker created all of them',
    });
  }
  steps.push({
    command: lastmileLine`keys unknown --dismiss --reason '…'`,
    when: 'the remaining ones are foreign, or no data needs them',
  });
  return [...steps, { page: `${RUNBOOK}#4-rotate`, when }];
}

function unlistedAlarm(token: string, why: string): Alarm {
  const summary = `cannot list token ${token} to find unknown key versions, which may hold scheduled rotations and restored keys: ${why}`;
  const command = lastmileLine`keys unknown`;
  return alarm('token-unlisted', {
    about: [token],
    summary,
    remedy: [
      { command, note: 'try again' },
      { page: 'docs/runbooks/hsm-down.md#steps', when: 'it fails again' },
    ],
  });
}
