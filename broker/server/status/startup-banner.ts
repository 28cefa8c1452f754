/** Writes the alarms to the operational log when the broker starts. */

import { inPlainWords } from '../../audit/tlog/reconciled/record.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { stepText } from '../../common/alarms/remedy-text.ts';
import type { Log } from '../../common/telemetry/log.ts';

/** A line's message is the alarm's text in `warnings`, which log filters may match. */
export function logStartupAlarms(alarms: readonly Alarm[], log: Log): void {
  for (const { id, about, accepted } of alarms) {
    if (accepted === undefined) continue;
    log('info', 'a risk is accepted', { alarm: id, about: about.join(', '), reason: accepted });
  }
  const open = alarms.filter(({ accepted }) => accepted === undefined);
  for (const [text, same] of Map.groupBy(open, ({ warning, summary }) => warning || summary)) {
    const ids = new Set(same.map(({ id }) => id));
    const steps = new Set(same.flatMap(({ remedy }) => remedy.map(stepText)));
    log('warn', inPlainWords(text), { alarm: [...ids].join(', '), remedy: [...steps].join('; ') });
  }
}
