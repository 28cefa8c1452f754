/** Collects the alarms about the life cycle of keys. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import { lowKeyPools, lowKeyPoolWarnings } from '../status/low-key-pools.ts';
import { rotationWarnings } from '../status/rotations.ts';
import { destructionWarnings, stalledScheduleWarnings } from '../status/stalled-schedule.ts';
import { versionGrowthWarnings } from '../status/version-growth.ts';
import type { BrokerComponents } from './parts.ts';

export function keyAlarms(parts: BrokerComponents): (Alarm | string)[] {
  const { catalog, keys, policy } = parts;
  const found: (Alarm | string)[] = [];
  found.push(...versionGrowthWarnings(catalog.all(), keys, policy.current));
  found.push(...lowKeyPoolWarnings(lowKeyPools(parts.keyUse.pools, policy.current), catalog));
  found.push(...stalledScheduleWarnings(parts));
  found.push(...rotationWarnings(parts.rotations), ...parts.plans.warnings());
  found.push(...destructionWarnings(parts));
  found.push(...parts.retiring.schedule.warnings());

  return found;
}
