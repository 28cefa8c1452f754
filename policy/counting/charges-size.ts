/** Bounds the space that a request's charges take in its audit entry. */

import type { Limit } from '../decision.ts';

/**
 * The charges' share of an entry's 4 KiB `inputs`, in bytes of JSON. Charges that did not fit would be omitted from the
 * audit log and so not recounted after a restart. It fits 16 inline windows of a rule with a 64-character name.
 */
export const MAX_CHARGES_BYTES = 1536;

/** Besides its id, a charge has a scope, an amount, punctuation, and a window length or the name of a period. */
const BYTES_PER_CHARGE = 34;

/** Limits with a name, a calendar or an epoch have longer ids than other limits, whose number alone keeps them within the bound. */
export function fitInEntry(limits: readonly Limit[]): boolean {
  if (limits.every(({ name, calendar, epoch }) => (name ?? calendar ?? epoch) === undefined)) return true;
  return limits.reduce((sum, { id }) => sum + id.length + BYTES_PER_CHARGE, 0) <= MAX_CHARGES_BYTES;
}
