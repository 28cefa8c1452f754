/** Finds the rotations and rollbacks of keys among the changes, and words a change to a key in one line. */

import { plainText } from '../document/builders.ts';
import { formatTime } from '../document/format.ts';
import { byline } from './blocks.ts';
import { type Change, describeChange, ROTATION_START } from './log-records.ts';

export function isRollback({ operation }: Change): boolean {
  return operation === 'Admin.RollBackRotation';
}

/** Keeps the order. */
export function rotationsIn(changes: readonly Change[]): Change[] {
  return changes.filter((change) => change.outcome === 'done' && (isRollback(change) || isRotation(change)));
}

/** Takes the changes oldest first. Returns the rollbacks, and then the others, each newest first. */
export function rollbacksFirst<One extends Change>(changes: readonly One[]): One[] {
  return changes.toReversed().sort((one, other) => Number(isRollback(other)) - Number(isRollback(one)));
}

/** Says when, what, who and why. */
export function changeLine(change: Change, why: string = change.reason): string {
  const what = plainText([formatTime(change.time), ' ', describeChange(change), ', ', byline(change)]);
  return why === '' ? what : `${what}: ${why}`;
}

/** A scheduled or manual rotation shows only as an activation. An operator's rotation is listed once, at its start. */
function isRotation({ operation, byBroker, by }: Change): boolean {
  if (ROTATION_START.test(operation) || operation === 'Admin.RotateLogKey') return true;
  const isForOperator = byBroker && by.startsWith('spiffe://');
  return operation === 'Admin.ActivateKeyVersion' && !isForOperator;
}
