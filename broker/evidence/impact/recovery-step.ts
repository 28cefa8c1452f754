/** Words the step that starts the recovery from the theft of an encryption key's version. */

import { lastmileLine } from '../../base/command-hint.ts';
import { commandStep, type Text } from '../../common/advice.ts';

/** For a report from the audit log, which cannot be sure of the key's present versions. */
export function recoveryStep(key: string, version: number): Text {
  return commandStep(
    `Replace the data keys of ${key}, also in rewrapped data, and then stop its old versions from decrypting. This prints the commands that remain`,
    lastmileLine`keys outstanding ${key}@${version}`,
  );
}
