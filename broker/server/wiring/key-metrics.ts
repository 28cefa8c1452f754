/** Supplies the metrics about the life cycle of keys. */

import { type Alarm, needsPerson } from '../../common/alarms/alarm.ts';
import { ALARM_KINDS } from '../../common/alarms/kinds/table.ts';
import type { MetricSources } from '../../common/telemetry/metric-table.ts';
import type { Rotation } from '../../keys/rotation/rotation-state.ts';
import { lowKeyPoolAlarms, lowKeyPools } from '../status/low-key-pools.ts';
import { stalledScheduleAlarms } from '../status/stalled-schedule.ts';
import type { BrokerComponents } from './parts.ts';

export function keyMetrics(parts: BrokerComponents) {
  return {
    lowKeyPools: () =>
      subjectCount(lowKeyPoolAlarms(lowKeyPools(parts.keyUse.pools, parts.policy.current), parts.catalog)),
    destructionsStillRead: () => parts.destructions.list().filter(({ isStillRead }) => isStillRead).length,
    stalledSchedule: () => subjectCount(stalledScheduleAlarms(parts).filter(needsPerson)),
    rotations: () => {
      const counts = { running: 0, paused: 0, stopped: 0 };
      for (const rotation of parts.rotations.list()) counts[stateOf(rotation)] += 1;
      return counts;
    },
    problems: () => ({ 'rotation-plans': parts.plans.alarms().length }),
  } satisfies Partial<MetricSources>;
}

function subjectCount(alarms: readonly Alarm[]): number {
  return alarms.flatMap(({ about }) => about).length;
}

/** A planned wait for workloads needs nobody, so it must fire no alert. */
function stateOf({ isPaused, blocker }: Rotation): 'running' | 'paused' | 'stopped' {
  if (isPaused) return 'paused';
  if (blocker === undefined) return 'running';
  return ALARM_KINDS[blocker.id].severity === 'info' ? 'running' : 'stopped';
}
