/** What a broker does at its start and in between where budgets, guards and requests are shared with others. */

import { Failure } from '../../common/errors/failure.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { Port } from '../../state/sqlite/port.ts';
import type { BudgetStore } from '../../state/tables/budget-rows.ts';
import type { GuardRows, GuardStore } from '../../state/tables/guard-rows.ts';
import type { RequestStore } from '../../state/tables/request-rows.ts';

const PRUNE_MS = 10_000;

/** What one log tells of is part of what all have used: where the copy has less, the database may have been put back with it. */
export function budgetsInCluster(budgets: BudgetStore): BudgetStore {
  return {
    used: budgets.used,
    all: budgets.all,
    raise: async (totals) => {
      const short = [];
      for (const total of Array.from(totals))
        if (((await budgets.used(total.counter, total.subject)) ?? 0) < total.amount) short.push(total);
      if (short.length > 0) await nowOrLater(budgets.raise(short));
      return short.length;
    },
  };
}

/** For `checkGuards`: what this broker's log has and its copy lacks goes to all. Nothing is sent where nothing lacks. */
export function guardsInCluster(guards: Port<GuardRows>): GuardStore {
  return {
    progress: guards.progress,
    heads: guards.heads,
    absorb: async (uses, progress) => {
      const lacking = await guards.lacking(uses);
      const missing = uses.filter((_, i) => lacking[i]! > 0);
      if (missing.length > 0) await nowOrLater(guards.add(missing));
      await guards.absorb([], progress);
      return lacking;
    },
  };
}

/** To be called every second. The steward does it for all, and writes only where there is something to forget. */
export function pruneRequests(requests: RequestStore, cluster: Cluster): (nowMs: number) => Promise<void> {
  let lookedAt = Number.NEGATIVE_INFINITY;
  return async (nowMs) => {
    if (!cluster.isSteward || Math.abs(nowMs - lookedAt) < PRUNE_MS) return;
    lookedAt = nowMs;
    if (await requests.hasSurplus(nowMs)) await nowOrLater(requests.prune(nowMs));
  };
}

/**
 * Of a step that comes about without its caller when the database is away now: a restriction, which is kept on the disk and sent
 * before this broker spends anything; or one that falls due again.
 */
async function nowOrLater(step: Promise<unknown>): Promise<void> {
  try {
    await step;
  } catch (error) {
    if (!(error instanceof Failure && error.reason === 'STATE_UNAVAILABLE')) throw error;
  }
}
