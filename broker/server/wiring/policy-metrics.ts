/** Supplies the metrics about the policy, budgets and approvals. */

import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import { FREEZE_KINDS } from '../../state/freezes.ts';
import { issuerRemainingRatio } from '../policy/issuer-validity.ts';
import type { AlarmCollector } from '../status/alarm-collector.ts';
import { lowCounterCount } from '../status/low-budgets.ts';
import { wrongHolders } from '../status/wrong-holders.ts';
import type { BrokerComponents } from './parts.ts';

export function policyMetrics(parts: BrokerComponents, alarms: AlarmCollector) {
  const { requests, approvals, policy, catalog } = parts;
  const { clock } = parts.enforcement;
  let lowBudgets = 0;
  return {
    emergencyUses: () => parts.approvals.emergencyUses + parts.emergencyUses.count,
    exhaustedRecords: () => parts.enforcement.enforcer.guesses.exhausted,
    lowBudgets: async () => {
      lowBudgets = lowCounterCount(await alarms.recentOf('budgets')) ?? lowBudgets;
      return lowBudgets;
    },
    wrongHolders: () => wrongHolders(requests),
    approvals: () => {
      const now = clock.now();
      const { pending, approved, since = now } = approvals.backlog();
      const oldestPendingSeconds = Math.max(0, now - since) / 1000;
      return { pending, approved, oldestPendingSeconds, isStopped: approvals.stopped !== undefined };
    },
    issuers: () =>
      policy.current.certificateProfiles.flatMap((profile) => {
        const remaining = issuerRemainingRatio(profile, catalog, clock.now());
        return remaining === undefined
          ? []
          : { source: `certificateProfiles[${profile.id}].issuer`, remaining };
      }),
    freezes: () => {
      const byKind = Map.groupBy(parts.freezes.list(), ({ kind }) => kind);
      return Object.fromEntries(FREEZE_KINDS.map((kind) => [kind, byKind.get(kind)?.length ?? 0]));
    },
    filesNotInForce: async () => ({ policy: policy.refusal !== '' }),
  } satisfies Partial<MetricSources>;
}
