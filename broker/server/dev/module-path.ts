/** Finds SoftHSM2's PKCS#11 library. */

import { statSync } from 'node:fs';
import { InitError } from '../instance/init-error.ts';

/** A test checks that deploy/bootstrap.sh has the same list. */
export const SOFTHSM2_PATHS = [
  '/usr/lib/softhsm/libsofthsm2.so',
  '/usr/lib/x86_64-linux-gnu/softhsm/libsofthsm2.so',
  '/usr/lib/aarch64-linux-gnu/softhsm/libsofthsm2.so',
  '/usr/lib64/pkcs11/libsofthsm2.so',
  '/usr/local/lib/softhsm/libsofthsm2.so',
  '/opt/homebrew/lib/softhsm/libsofthsm2.so',
] as const;

/** @throws InitError if none of `places` exists. An inaccessible path rethrows its system error. */
export function findSoftHsm2(places: readonly string[] = SOFTHSM2_PATHS): string {
  const present = places.find((place) => statSync(place, { throwIfNoEntry: false }) !== undefined);
  if (present === undefined) {
    throw new InitError(
      'MODULE_NOT_FOUND',
      `SoftHSM2's library is in none of ${places.join(', ')}: install it (Debian, Ubuntu: apt-get install softhsm2)`,
    );
  }
  return present;
}
