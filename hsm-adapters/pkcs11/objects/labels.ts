/** Gives a key without a label its ID as a label, on devices whose modules differ in whether they do that. */

import type { Profile } from '../../profiles/profile.ts';

/** True if a NetHSM can store this ID without encoding it. */
export function isPlainId(text: string): boolean {
  return /^[A-Za-z0-9][\w.-]{0,127}$/.test(text);
}

/** Returns the label by which the broker knows an object. `ckaId` is in hex. */
export function labelOf(stored: string, ckaId: string, { idIsDefaultLabel }: Profile): string {
  if (stored !== '' || idIsDefaultLabel !== true) return stored;
  const id = Buffer.from(ckaId, 'hex').toString('latin1');
  return isPlainId(id) ? id : '';
}
