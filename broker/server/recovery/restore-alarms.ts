/** Reports the keys that cannot encrypt since a restore, with the steps that get each of them a new version. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { RestoreRows } from '../../state/tables/restore-rows.ts';
import { type RotationRow, RotationRows } from '../../state/tables/rotation-rows.ts';

const NAMED_KEYS = 5;
/** The time allowed for creating a version and for activating it once that is due. */
const ROTATION_WORK_MS = 120_000;
const ROTATE = lastmileLine`rotate start algorithm=A256GCM --again --reason '…'`;

export function restoreAlarms(store: StateStore, now = Date.now()): Alarm[] {
  const restores = new RestoreRows(store);
  const keys = restores.last() === undefined ? [] : restores.keysToRotate();
  if (keys.length === 0) return [];
  const named = keys.slice(0, NAMED_KEYS);
  const more = keys.length > NAMED_KEYS ? ` and ${keys.length - NAMED_KEYS} more` : '';
  const summary = `since the restore, encryption is disabled for ${named.join(', ')}${more}`;
  const disabled = new Set(keys);
  const rotations = new RotationRows(store).all().filter(({ key }) => disabled.has(key));
  const paused = rotations.filter(({ key, isPaused }) => isPaused && named.includes(key));
  return [
    alarm('restore-encryption-disabled', {
      about: keys,
      summary,
      remedy: [
        {
          command: lastmileLine`keys unknown`,
          note: 'first look for versions that are newer than the backup',
        },
        {
          command: lastmileLine`keys unknown --adopt --reason '…'`,
          when: 'it lists versions that this deployment created',
        },
        ...rotationSteps(restores, keys.length, rotations, now),
        { page: 'docs/runbooks/machine-lost.md#5-resume-encryption-and-rotation' },
      ],
    }),
    ...paused.map(pausedAlarm),
  ];
}

function rotationSteps(
  restores: RestoreRows,
  keyCount: number,
  rotations: readonly RotationRow[],
  now: number,
): Step[] {
  const paused = rotations.filter(({ isPaused }) => isPaused);
  const steps = paused.slice(0, NAMED_KEYS).flatMap(resumption);
  // At `deactivate`, a rotation's new version is the one that cannot encrypt.
  const unfinished = rotations.filter(({ step }) => step !== 'deactivate');
  const fromBackup = unfinished.filter(({ key, version }) => restores.isDecryptOnly(key, version));
  steps.push(...fromBackup.slice(0, NAMED_KEYS).map(activation));
  const pending = unfinished.filter((rotation) => !fromBackup.includes(rotation));
  if (pending.length < keyCount) steps.push({ command: ROTATE });
  if (rotations.length > 0) {
    steps.push({ command: lastmileLine`keys rotation list`, note: 'see what each rotation waits for' });
  }
  const untilMs = Math.max(...pending.filter(({ isPaused }) => !isPaused).map(activationDeadline));
  if (untilMs > now) steps.push({ untilMs, note: 'let the rotations activate their new versions' });
  return steps;
}

/** A version that was prepared before the backup cannot encrypt either. It is kept, because the old host may have used it. */
function activation({ key, version }: RotationRow): Step {
  return {
    command: lastmileLine`keys activate ${key}@${version} --reason '…'`,
    note: 'finish the rotation from the backup, whose version only decrypts',
  };
}

function activationDeadline({ since, overlapMs, waitMs = 0 }: RotationRow): number {
  return since + overlapMs + waitMs + ROTATION_WORK_MS;
}

function resumption({ key, plan }: RotationRow): Remedy {
  const resume = { command: lastmileLine`keys rotation resume ${key} --reason '…'` };
  if (plan === '') return [resume];
  return [resume, { command: lastmileLine`rotate resume ${plan} --reason '…'` }];
}

function pausedAlarm(rotation: RotationRow): Alarm {
  const waits = `the rotation of ${rotation.key} waits`;
  return alarm('restore-rotation-paused', {
    about: [rotation.key],
    summary: `${waits}: it is paused, and the key cannot encrypt`,
    remedy: resumption(rotation),
  });
}
