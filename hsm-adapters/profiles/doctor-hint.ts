/** The advice for a token that refuses a key's template. */

import { commandName } from '../../broker/base/command-hint.ts';

export const DOCTOR_HINT: string = `run ${commandName('doctor')}, which names the attribute and prints the overrides that fix it`;

/** For doctor's own report. Removes only the hint, and keeps the token's own error. */
export function withoutDoctorHint(message: string): string {
  return message.replace(` (${DOCTOR_HINT})`, '');
}
