/** Writes an alarm to the operational log. */

import type { Alarm } from '../alarms/alarm.ts';
import { stepText } from '../alarms/remedy-text.ts';
import type { Log } from './log.ts';

export function logAlarm(log: Log, { id, summary, remedy }: Alarm): void {
  log('warn', summary, { alarm: id, remedy: remedy.map(stepText).join('; ') });
}
