/** Defines the date of a PIN, and which of two dates counts. Nothing here is derived from a PIN. */

import type { z } from 'zod';
import type { PIN_DATE } from '../../../common/state-files/schemas.ts';

export type PinDate = Readonly<z.infer<typeof PIN_DATE>>;

/** A PIN belongs to one role of one device, so a token's name and the PIN's source do not identify it. */
export type PinOwner = Pick<PinDate, 'serial' | 'role'>;

export function ownerId({ serial, role }: PinOwner): string {
  return `${role} ${serial}`;
}

/**
 * True if `date` replaces `known`. This is a total order, so members agree whatever the order in which they learn dates.
 * A change replaces a first use, and the change that was recorded last counts, so that an operator can correct a date.
 * Otherwise the earlier date counts, so that a new member or a new audit log makes no PIN younger.
 */
export function supersedes(date: PinDate, known: PinDate | undefined): boolean {
  if (known === undefined) return true;
  if (date.revision !== known.revision) return date.revision > known.revision;
  if (date.since !== known.since) return date.since < known.since;
  return date.basis < known.basis;
}

/** Returns the revision of a change that is recorded at `time`. It exceeds even one that a fast clock gave to `known`. */
export function revisionAfter(known: PinDate | undefined, time: number): number {
  return Math.max(time, (known?.revision ?? 0) + 1);
}
