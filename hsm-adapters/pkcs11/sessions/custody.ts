/** Determines whether a token keeps its keys in hardware or in software. */

import type { Custody } from '../../adapter.ts';
import type { Profile } from '../../profiles/profile.ts';
import { CKF } from '../cryptoki/constants.ts';
import { CkrError, type Cryptoki, type SlotHandle } from '../cryptoki/cryptoki.ts';

/** Only the HSM profile can say `hardware`, since a software TPM sets hardware flags too. No flags means `software`. */
export function custodyOf(cryptoki: Cryptoki, slot: SlotHandle, profile: Profile): Custody {
  if (profile.custody !== 'unknown') return profile.custody;
  return claimsHardware(cryptoki, slot) ? 'unknown' : 'software';
}

/** True if the slot has CKF_HW_SLOT (PKCS#11 v3.1, section 3.2) or any mechanism has CKF_HW. */
function claimsHardware(cryptoki: Cryptoki, slot: SlotHandle): boolean {
  try {
    if ((cryptoki.slotFlags(slot) & CKF.HW_SLOT) !== 0) return true;
    return [...cryptoki.mechanisms(slot)].some(
      (type) => (cryptoki.mechanismFlags(slot, type) & CKF.HW) !== 0,
    );
  } catch (error) {
    // A failed query is no evidence of a software token.
    if (error instanceof CkrError) return true;
    throw error;
  }
}
