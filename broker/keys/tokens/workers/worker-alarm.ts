/** Builds an alarm about a token's PIN or module. */

import { type Alarm, alarm } from '../../../common/alarms/alarm.ts';
import type { AlarmId } from '../../../common/alarms/kinds/table.ts';

export function workerAlarm(id: AlarmId, token: string, facts: Pick<Alarm, 'summary' | 'remedy'>): Alarm {
  return alarm(id, { about: [token], summary: `token ${token}: ${facts.summary}`, remedy: facts.remedy });
}
