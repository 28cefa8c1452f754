/** Creates an alarm whose texts begin with `cluster:`. */

import { type Alarm, alarm } from '../../common/alarms/alarm.ts';

export function clusterAlarm(...[id, facts]: Parameters<typeof alarm>): Alarm {
  const { summary, warning = summary } = facts;
  return alarm(id, { ...facts, summary: `cluster: ${summary}`, warning: `cluster: ${warning}` });
}
