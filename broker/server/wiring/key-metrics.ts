/** Supplies the metrics about the life cycle of keys. */

import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import { lowKeyPools } from '../status/low-key-pools.ts';
import { stalledSchedule } from '../status/stalled-schedule.ts';
import type { BrokerComponents } from './parts.ts';

export function keyMetrics(parts: BrokerComponents) {
  return {
    lowKeyPools: () => lowKeyPools(parts.keyUse.pools, parts.policy.current).length,
    destructionsStillRead: () => parts.destructions.list().filter(({ isStillRead }) => isStillRead).length,
    stalledSchedule: () => stalledSchedule(parts).length,
    rotations: () => {
      const counts = { running: 0, paused: 0, stopped: 0 };
      for (const { isPaused, problem } of parts.rotations.list())
        counts[isPaused ? 'paused' : problem === '' ? 'running' : 'stopped'] += 1;
      return counts;
    },
    problems: () => ({ 'rotation-plans': parts.plans.warnings().length }),
  } satisfies Partial<MetricSources>;
}
