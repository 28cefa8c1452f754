/** Refuses the calls that wait for an absent member, which may have spent or changed the same thing in lost records. */

import type { Failure } from '../../common/errors/failure.ts';
import type { StateStore } from '../sqlite/database.ts';
import { AbsenceRows, holdFailure } from '../tables/absence-rows.ts';
import type { Call } from './call.ts';
import { holdOf } from './ports.ts';

/**
 * Returns the refusal of a call that must wait. Every broker evaluates this when it applies the call, so the result may
 * depend only on the call and the shared tables.
 */
export function heldCallFailure(store: StateStore, call: Call): Failure | undefined {
  const absences = new AbsenceRows(store).unresolved();
  if (absences.length === 0) return undefined;
  return waits(store, call) ? holdFailure(absences) : undefined;
}

function waits(store: StateStore, { port, method, parameters }: Call): boolean {
  const hold = holdOf(port, method);
  if (typeof hold === 'function') return hold(store, ...parameters);
  return hold === 'waits';
}
