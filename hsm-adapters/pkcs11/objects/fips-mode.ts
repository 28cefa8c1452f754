/** Detects whether a token reports that it runs in FIPS mode. */

import type { TokenMode } from '../../adapter.ts';
import type { Profile } from '../../profiles/profile.ts';
import { CKA, CKO, CKV_AUTHORITY_TYPE } from '../cryptoki/constants.ts';
import { CkrError, type Cryptoki, type SlotHandle } from '../cryptoki/cryptoki.ts';
import { repeatReadSync } from '../cryptoki/repeat.ts';
import { openForUse } from '../sessions/token-access.ts';
import { readNumber } from './key-types.ts';

/** A token can have validations from several authorities. */
const MAX_VALIDATIONS = 16;

/** Reads validation objects (PKCS#11 3.2) without a login. With none, returns `unknown` regardless of the real mode. */
export function modeOf(cryptoki: Cryptoki, slot: SlotHandle, profile: Profile): TokenMode {
  try {
    const session = repeatReadSync(() => openForUse(cryptoki, slot, profile));
    try {
      const validations = repeatReadSync(() =>
        cryptoki.findObjects(session, [{ type: CKA.CLASS, value: CKO.VALIDATION }], MAX_VALIDATIONS),
      );
      // Check the class again, because a module that does not know CKO_VALIDATION may return unrelated objects.
      const isFips = validations.some((object) =>
        [
          { type: CKA.CLASS, expected: CKO.VALIDATION },
          { type: CKA.VALIDATION_AUTHORITY_TYPE, expected: CKV_AUTHORITY_TYPE.NIST_CMVP },
        ].every(({ type, expected }) => {
          const value = repeatReadSync(() => cryptoki.attribute(session, object, type));
          return value !== undefined && value.length > 0 && readNumber(value) === expected;
        }),
      );
      return isFips ? 'fips' : 'unknown';
    } finally {
      repeatReadSync(() => cryptoki.closeSession(session));
    }
  } catch (error) {
    if (error instanceof CkrError) return 'unknown';
    throw error;
  }
}
