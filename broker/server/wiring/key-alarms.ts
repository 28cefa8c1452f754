/** Collects the alarms about the life cycle of keys. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { adoptedKeyAlarms } from '../status/adopted-keys.ts';
import { destructionAlarms } from '../status/destructions.ts';
import { lowKeyPoolAlarms, lowKeyPools } from '../status/low-key-pools.ts';
import { rotationAlarms } from '../status/rotations.ts';
import { stalledScheduleAlarms, withoutRepeats } from '../status/stalled-schedule.ts';
import { versionGrowthAlarms } from '../status/version-growth.ts';
import type { BrokerComponents } from './parts.ts';

export function keyAlarms(parts: BrokerComponents): Alarm[] {
  const { catalog, keys, policy, rotations, destructions, carried } = parts;
  const { schedule } = parts.retiring;
  const now = parts.enforcement.clock.now();
  const blocked = [
    ...carried.untilChecked('rotations', rotationAlarms(rotations, now), rotations.isChecked),
    ...carried.untilChecked('destructions', destructionAlarms(destructions, now), destructions.isChecked),
  ];
  return [
    ...adoptedKeyAlarms(catalog, rotations),
    ...versionGrowthAlarms(catalog.all(), keys, policy.current),
    ...lowKeyPoolAlarms(lowKeyPools(parts.keyUse.pools, policy.current), catalog),
    ...withoutRepeats(stalledScheduleAlarms(parts), blocked),
    ...parts.plans.alarms(),
    ...carried.untilChecked('retirements', schedule.alarms(), schedule.isChecked),
  ];
}
