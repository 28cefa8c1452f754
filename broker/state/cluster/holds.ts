/**
 * Decides which calls wait for an absent member, because it may have spent or changed the same thing in lost records.
 *
 * Three tables apply an absence themselves, because they refuse only a part of a call: `BearerRows`, `WindowRows` and
 * `EncryptionRows`.
 */

import type { Failure } from '../../common/errors/failure.ts';
import type { StateStore } from '../sqlite/database.ts';
import { AbsenceRows, holdFailure } from '../tables/absence-rows.ts';
import { type ActivationRecord, ActivationRows } from '../tables/activation-rows.ts';
import { ApprovalRows } from '../tables/approval-rows.ts';
import { BudgetRows } from '../tables/budget-rows.ts';
import { GuardRows } from '../tables/guard-rows.ts';
import { KeyRows } from '../tables/key-rows.ts';
import { PoolClaimRows } from '../tables/pool-claim-rows.ts';
import { RequestRows } from '../tables/request-rows.ts';
import { SharedApprovalRows } from '../tables/shared-approval-rows.ts';
import { type Write, WriteRows } from '../tables/writes.ts';
import { type Call, isCallOf } from './call.ts';

const DESTRUCTION_STATES = ['destroy-scheduled', 'destroying', 'destroyed'];

/** The members of a request row's body that show what it has reserved. See `rowOf` and `encodeCharges`. */
interface RequestBody {
  readonly writer?: string;
  readonly taken?: {
    readonly charges: readonly unknown[];
    readonly guards: readonly unknown[];
    readonly approval?: unknown;
  };
}

/**
 * Returns the refusal of a call that must wait. Every broker evaluates this when it applies the call, so the result may
 * depend only on the call and the shared tables.
 */
export function heldCallFailure(store: StateStore, call: Call): Failure | undefined {
  const absences = new AbsenceRows(store).unresolved();
  if (absences.length === 0) return undefined;
  const isHeld = spends(store, call) || createsOrDestroysKey(call) || widensPolicy(store, call);
  return isHeld ? holdFailure(absences) : undefined;
}

function spends(store: StateStore, call: Call): boolean {
  if (isCallOf(call, BudgetRows, 'take') || isCallOf(call, GuardRows, 'take')) return true;
  if (isCallOf(call, PoolClaimRows, 'take')) return true;
  if (isCallOf(call, WriteRows, 'reserve')) {
    const [claims, writes] = call.parameters;
    return claims.some(({ kind }) => kind !== 'window') || reusesReservation(store, writes);
  }
  if (isCallOf(call, WriteRows, 'write')) return reusesReservation(store, call.parameters[0]);
  if (isCallOf(call, SharedApprovalRows, 'takeUse')) return isEarlier(store, call.parameters[0]);
  if (isCallOf(call, ApprovalRows, 'takeUses')) {
    return call.parameters[0].some((use) => isEarlier(store, use));
  }
  return false;
}

function isEarlier(store: StateStore, { approval }: { readonly approval: string }): boolean {
  return new AbsenceRows(store).earlierApprovals().includes(approval);
}

/** True if a retry takes over an earlier reservation. The absent member may have released it and spent it again. */
function reusesReservation(store: StateStore, writes: readonly Write[]): boolean {
  const ownership = writes.find((write) => write.kind === 'own-request');
  if (ownership === undefined) return false;
  const row = new RequestRows(store).find(ownership.subject, ownership.id);
  if (row === undefined || !new AbsenceRows(store).mayHaveSeen(row.at)) return false;
  const { writer, taken } = JSON.parse(row.body) as RequestBody;
  if (writer === ownership.by.writer || taken === undefined) return false;
  if (taken.guards.length > 0 || taken.approval !== undefined) return true;
  // A budget's charge ends with a period of 0.
  return taken.charges.some((charge) => Array.isArray(charge) && charge.at(-1) === 0);
}

/** The absent member may have used the version's number, or cancelled the destruction. */
function createsOrDestroysKey(call: Call): boolean {
  if (isCallOf(call, KeyRows, 'insert')) return true;
  if (!isCallOf(call, KeyRows, 'changeStates')) return false;
  // A destruction that has begun cannot be cancelled, and may finish.
  return call.parameters[1].some(
    ({ from, to }) => from !== to && from !== 'destroying' && DESTRUCTION_STATES.includes(to),
  );
}

/** True unless the change only activates a narrower policy or ends a rollout without effect. */
function widensPolicy(store: StateStore, call: Call): boolean {
  if (!isCallOf(call, ActivationRows, 'change')) return false;
  const next: ActivationRecord = call.parameters[0];
  if (next.stage !== undefined && next.stage.outcome === undefined) return true;
  const activations = new ActivationRows(store);
  const [latest] = activations.from(activations.number());
  return next.inForce.id !== latest?.inForce.id && next.inForce.way !== 'narrower';
}
