/** Creates an alarm whose summary begins with `cluster:`. */

import { type Alarm, alarm } from '../../common/alarms/alarm.ts';

export function clusterAlarm(...[id, facts]: Parameters<typeof alarm>): Alarm {
  return alarm(id, { ...facts, summary: `cluster: ${facts.summary}` });
}
