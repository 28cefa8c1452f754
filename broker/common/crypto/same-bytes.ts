/** Compares byte strings of equal length in constant time, so that timing does not reveal how much matched. */

import { timingSafeEqual } from 'node:crypto';

export function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && timingSafeEqual(a, b);
}
