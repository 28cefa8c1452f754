/** Decides which calls wait for an absent member, because it may have spent the same thing in records that are lost. */

import { Failure } from '../../common/errors/failure.ts';
import type { StateStore } from '../sqlite/database.ts';
import { AbsenceRows } from '../tables/absence-rows.ts';
import { WriteRows } from '../tables/writes.ts';
import { type Call, isCallOf } from './call.ts';

/**
 * Returns the refusal of a call that must wait. Every broker evaluates this when it applies the call, so the result may
 * depend only on the call and the shared tables.
 */
export function heldCallFailure(store: StateStore, call: Call): Failure | undefined {
  if (!isCallOf(call, WriteRows, 'reserve')) return undefined;
  const [absence] = new AbsenceRows(store).unresolved();
  if (absence === undefined) return undefined;
  const [claims] = call.parameters;
  if (claims.every(({ kind }) => kind === 'window')) return undefined;
  return new Failure('STATE_UNAVAILABLE', 'this request waits for a broker that is absent since a failover', {
    performed: 'no',
    cause: new Error(`${absence.origin} may have spent the same budget or guarded value`),
  });
}
