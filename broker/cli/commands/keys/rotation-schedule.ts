/** Formats a key's rotation schedule for `keys show`. */

import { lastmile } from '../../../base/command-hint.ts';
import type { RotationSchedule__Output as Schedule } from '../../../proto/gen/lastmile/v1/RotationSchedule.ts';
import { fields } from '../../shared/output.ts';

export function scheduleText(key: string, schedule: Schedule): string {
  const { every, afterUses, windows, policyEntry } = schedule;
  const triggers: string[] = [];
  if (every !== '') triggers.push(`every ${every}`);
  if (afterUses > 0) triggers.push(`after ${afterUses} uses`);
  if (triggers.length === 0) return fields([['rotation', 'not scheduled']]);
  return fields([
    ['rotation', `${triggers.join(', or ')} (policy entry ${policyEntry})`],
    ['rotation windows', windows],
    ['next rotation', nextText(key, schedule)],
  ]);
}

function nextText(key: string, { dueAt, windows, windowsEnded, awaitsRotation }: Schedule): string {
  if (windowsEnded) {
    return 'never, because no window opens once the key is due: add later dates to `rotation.windows`';
  }
  const conditions: string[] = [];
  if (dueAt !== '') conditions.push(windows === '' ? dueAt : `in the first window from ${dueAt}`);
  if (awaitsRotation) conditions.push(`once the current one ends (${lastmile`keys rotation show ${key}`})`);
  return conditions.join(', ');
}
