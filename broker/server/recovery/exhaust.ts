/** Exhausts approvals, budgets, guards and key pools whose recent use is unknown, as after a restore or a member's loss. */

import { calendarLimitOf, periodCounter, periodOf } from '../../../policy/counting/calendar-period.ts';
import { type LoadedPolicy, loadPolicy } from '../../../policy/load/load.ts';
import { PolicyError } from '../../../policy/source/source-issue.ts';
import { OPEN_STATES } from '../../approvals/open-approvals.ts';
import { recordTallyOf } from '../../keyuse/enforcement/guess-counter.ts';
import { type Call, callOf } from '../../state/cluster/call.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { ApprovalRows } from '../../state/tables/approval-rows.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { FreezeRows } from '../../state/tables/freeze-rows.ts';
import { PoolClaimRows } from '../../state/tables/pool-claim-rows.ts';

/** The allowances that rules consume permanently. */
export interface LifetimeAllowances {
  /** Counters of lifetime limits, and the ids or counters of calendar limits. */
  readonly budgets: Set<string>;
  /** Ids of rules with guards. */
  readonly guarded: Set<string>;
}

/** The reasons shown to callers who encounter a voided approval or a frozen rule. */
interface ExhaustionReasons {
  readonly ofApprovals: string;
  readonly ofFreezes: string;
  /** RFC 3339. */
  readonly at: string;
}

/** Limit and guard IDs start with their rule's ID, or `limit:NAME`, and a slash. A ciphertext's counter has no rule. */
export const ruleOf = (id: string): string => id.split('/')[0] ?? '';

/** @throws PolicyError if the policy is invalid, since it would yield no rules and so no budgets to exhaust */
export function loadValidPolicy(bytes: Uint8Array, file: string): LoadedPolicy {
  const policy = loadPolicy(bytes, { file, isInForce: true });
  if (policy.issues.length > 0) throw new PolicyError(policy.issues);
  return policy;
}

export function lifetimeAllowancesOf(
  { rules, keys }: Pick<LoadedPolicy, 'rules' | 'keys'>,
  used?: LifetimeAllowances,
): LifetimeAllowances {
  const limits = rules.flatMap(({ dynamic }) => dynamic?.limits ?? []);
  const guarded = rules.filter(({ dynamic }) => (dynamic?.guards.length ?? 0) > 0);
  return {
    budgets: new Set([
      ...limits.flatMap(({ id, perMs }) => (perMs === undefined ? [id] : [])),
      ...keys.flatMap(({ guessLimit }) => (guessLimit ? recordTallyOf(guessLimit) : [])),
      ...(used?.budgets ?? []),
    ]),
    guarded: new Set([...guarded.map(({ id }) => id), ...(used?.guarded ?? [])]),
  };
}

/** For a calendar limit, these are the present period and any that was in use. The next one opens as usual. */
function countersToSpend(counter: string, now: number): string[] {
  const limit = calendarLimitOf(counter);
  if (limit === undefined) return [counter];
  const present = periodCounter(limit.id, periodOf(limit.calendar, now).name);
  return counter === limit.id ? [present] : [counter, present];
}

/** Only returns the calls. The caller applies them locally or through the cluster. */
export function planExhaustion(
  store: StateStore,
  { budgets: spent, guarded }: LifetimeAllowances,
  reasons: ExhaustionReasons,
  isInDoubt: (approval: string) => boolean = () => true,
) {
  const { ofApprovals, ofFreezes, at } = reasons;
  const ending = { state: 'expired', reason: ofApprovals, by: 'lastmile', at: Date.parse(at) } as const;
  const open = new ApprovalRows(store).inStates(OPEN_STATES).filter(({ id }) => isInDoubt(id));
  const closings = open.map(({ id }) => ({ id, from: OPEN_STATES, ending, notice: undefined }));
  // Include the counters of removed rules, which may be added again.
  const known = new Set([...new BudgetRows(store).all().map(({ counter }) => counter), ...spent]);
  const counters = new Set([...known].flatMap((counter) => countersToSpend(counter, Date.parse(at))));
  const frozen = new Set(
    new FreezeRows(store).all().flatMap(({ kind, subject }) => (kind === 'rule' ? [subject] : [])),
  );
  const spentPoolKeys = new PoolClaimRows(store).unclaimed().length;
  const calls: readonly Call[] = [
    ...(spentPoolKeys === 0 ? [] : [callOf(PoolClaimRows, 'spendUnclaimed')]),
    callOf(ApprovalRows, 'close', closings),
    ...[...counters].map((counter) => callOf(BudgetRows, 'spend', counter)),
    ...[...guarded.difference(frozen)].map((subject) =>
      callOf(FreezeRows, 'put', { kind: 'rule', subject, reason: ofFreezes, by: 'lastmile', since: at }),
    ),
  ];
  const usedUp = {
    voidApprovals: open.length,
    spentRules: [...new Set([...spent].map(ruleOf))].filter((rule) => rule !== ''),
    // Include rules that are already frozen for another reason, because the operator who unfreezes them needs to know.
    frozenRules: [...guarded],
    ...(spentPoolKeys > 0 && { spentPoolKeys }),
  };
  return { calls, usedUp };
}
