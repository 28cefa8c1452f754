/**
 * Decides whether a write waits for an absent member, where that depends on its parameters. Brokers of two releases
 * evaluate these side by side, so never change an answer.
 */

import type { StateStore } from '../sqlite/database.ts';
import { AbsenceRows } from '../tables/absence-rows.ts';
import { type ActivationRecord, ActivationRows } from '../tables/activation-rows.ts';
import type { StateChange } from '../tables/key-rows.ts';
import { RequestRows } from '../tables/request-rows.ts';
import type { Claim, Write } from '../tables/writes.ts';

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

interface ApprovalUse {
  readonly approval: string;
}

/** True if a reservation spends more than rate limits. */
export function spendsPermanently(
  store: StateStore,
  claims: readonly Claim[],
  writes: readonly Write[],
): boolean {
  return claims.some(({ kind }) => kind !== 'window') || reusesReservation(store, writes);
}

export function usesEarlierApproval(store: StateStore, { approval }: ApprovalUse): boolean {
  return new AbsenceRows(store).earlierApprovals().includes(approval);
}

export function usesAnyEarlierApproval(store: StateStore, uses: readonly ApprovalUse[]): boolean {
  return uses.some((use) => usesEarlierApproval(store, use));
}

/** True if a retry takes over an earlier reservation. The absent member may have released it and spent it again. */
export function reusesReservation(store: StateStore, writes: readonly Write[]): boolean {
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

/** The absent member may have cancelled the destruction. One that has begun cannot be cancelled, and may finish. */
export function destroysKey(_store: StateStore, _name: string, changes: readonly StateChange[]): boolean {
  return changes.some(
    ({ from, to }) => from !== to && from !== 'destroying' && DESTRUCTION_STATES.includes(to),
  );
}

/** True unless the change only activates a narrower policy or ends a rollout without effect. */
export function widensPolicy(store: StateStore, next: ActivationRecord): boolean {
  if (next.stage !== undefined && next.stage.outcome === undefined) return true;
  const activations = new ActivationRows(store);
  const [latest] = activations.from(activations.number());
  return next.inForce.id !== latest?.inForce.id && next.inForce.way !== 'narrower';
}
