/** Adapts startup recovery and pruning of budgets, guards and idempotency records to a cluster. */

import { Failure } from '../../common/errors/failure.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { Port } from '../../state/sqlite/port.ts';
import type { BudgetStore } from '../../state/tables/budget-rows.ts';
import type { GuardRows, GuardStore } from '../../state/tables/guard-rows.ts';
import type { RequestStore } from '../../state/tables/request-rows.ts';

const PRUNE_MS = 10_000;

/**
 * Wraps a budget store so that `raise` writes only the totals that the local replica is below. One broker's audit log
 * covers part of the cluster's usage, so a lower total suggests that the database and the replica were restored from a
 * backup.
 */
export function budgetsInCluster(budgets: BudgetStore): BudgetStore {
  return {
    used: budgets.used,
    all: budgets.all,
    raise: async (totals) => {
      const short = [];
      for (const total of Array.from(totals))
        if (((await budgets.used(total.counter, total.subject)) ?? 0) < total.amount) short.push(total);
      if (short.length > 0) await ignoreUnavailable(budgets.raise(short));
      return short.length;
    },
  };
}

/** For `recoverGuards`: replicates only the values that this broker's audit log has and its replica lacks. */
export function guardsInCluster(guards: Port<GuardRows>): GuardStore {
  return {
    progress: guards.progress,
    heads: guards.heads,
    absorb: async (uses, progress) => {
      const lacking = await guards.lacking(uses);
      const missing = uses.filter((_, i) => lacking[i]! > 0);
      if (missing.length > 0) await ignoreUnavailable(guards.add(missing));
      await guards.absorb([], progress);
      return lacking;
    },
  };
}

/** Call the result every second. Only the leader prunes, and it writes only if there are records to remove. */
export function pruneRequests(requests: RequestStore, cluster: Cluster): (nowMs: number) => Promise<void> {
  let lookedAt = Number.NEGATIVE_INFINITY;
  return async (nowMs) => {
    if (!cluster.isLeader || Math.abs(nowMs - lookedAt) < PRUNE_MS) return;
    lookedAt = nowMs;
    if (await requests.hasSurplus(nowMs)) await ignoreUnavailable(requests.prune(nowMs));
  };
}

/**
 * Ignores STATE_UNAVAILABLE for a write that will happen later anyway. Either it is a restriction, which is queued on
 * disk and replicated before this broker spends anything, or it is periodic work.
 */
async function ignoreUnavailable(step: Promise<unknown>): Promise<void> {
  try {
    await step;
  } catch (error) {
    if (!(error instanceof Failure && error.reason === 'STATE_UNAVAILABLE')) throw error;
  }
}
