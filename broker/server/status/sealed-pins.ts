/** Warns of a sealed PIN whose files are gone. A token that is logged in would notice only at its next login. */

import { statSync } from 'node:fs';
import { isInCustody, sealedProblem } from '../../../hsm-adapters/supervisor/pin-custody.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { AlarmId } from '../../common/alarms/kinds/table.ts';
import { isFileMissing } from '../../common/fs/replace-file.ts';
import type { LastmileConfig } from '../config/config.ts';

type Token = Pick<LastmileConfig['tokens'][number], 'name' | 'pin' | 'nextPin'>;

export function sealedPinAlarms({ name, pin, nextPin }: Token): Alarm[] {
  const found: Alarm[] = [];
  if (isInCustody(pin) && [pin.sealed, pin.path].some(isGone)) {
    found.push(...alarmsFor('pin-sealed', name, pin, 'has no PIN for its next login'));
  }
  // `next_pin` normally stays sealed until the change.
  if (isInCustody(nextPin) && isGone(nextPin.sealed)) {
    found.push(...alarmsFor('pin-next-sealed-file-missing', name, nextPin, 'cannot use its next_pin'));
  }
  return found;
}

function alarmsFor(id: AlarmId, name: string, pin: Token['pin'], effect: string): Alarm[] {
  const problem = sealedProblem(name, pin);
  if (problem === undefined) return [];
  const { summary, remedy } = problem;
  const opening = `token ${name} ${effect}`;
  return [alarm(id, { about: [name], summary: `${opening}: ${summary}`, remedy })];
}

/** False for a file that this user merely cannot see. */
function isGone(path: string): boolean {
  try {
    statSync(path);
    return false;
  } catch (error) {
    return isFileMissing(error);
  }
}
