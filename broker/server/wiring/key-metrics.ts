/** Supplies the metrics about the life cycle of keys. */

import { type Alarm, warningsOf } from '../../common/alarms/alarm.ts';
import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import { lowKeyPoolAlarms, lowKeyPools } from '../status/low-key-pools.ts';
import { stalledScheduleAlarms } from '../status/stalled-schedule.ts';
import type { BrokerComponents } from './parts.ts';

export function keyMetrics(parts: BrokerComponents) {
  return {
    lowKeyPools: () =>
      subjectCount(lowKeyPoolAlarms(lowKeyPools(parts.keyUse.pools, parts.policy.current), parts.catalog)),
    destructionsStillRead: () => parts.destructions.list().filter(({ isStillRead }) => isStillRead).length,
    stalledSchedule: () => subjectCount(stalledScheduleAlarms(parts)),
    rotations: () => {
      const counts = { running: 0, paused: 0, stopped: 0 };
      for (const { isPaused, problem } of parts.rotations.list())
        counts[isPaused ? 'paused' : problem === '' ? 'running' : 'stopped'] += 1;
      return counts;
    },
    problems: () => ({ 'rotation-plans': warningsOf(parts.plans.alarms()).length }),
  } satisfies Partial<MetricSources>;
}

function subjectCount(alarms: readonly Alarm[]): number {
  return alarms.flatMap(({ about }) => about).length;
}
