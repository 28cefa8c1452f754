/** Writes the alarms to the operational log when the broker starts. */

import type { Alarm } from '../../common/alarms/alarm.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { logAlarm } from '../../common/telemetry/log-alarm.ts';

export function logStartupAlarms(alarms: readonly Alarm[], log: Log): void {
  for (const one of alarms) {
    const { id, about, accepted } = one;
    if (accepted === undefined) logAlarm(log, one);
    else log('info', 'a risk is accepted', { alarm: id, about: about.join(', '), reason: accepted });
  }
}
