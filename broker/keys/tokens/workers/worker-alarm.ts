/** Builds an alarm about a token's PIN or module. */

import type { TokenProblem } from '../../../../hsm-adapters/adapter.ts';
import { type Alarm, alarm } from '../../../common/alarms/alarm.ts';
import type { AlarmId } from '../../../common/alarms/kinds/table.ts';

type Facts = Omit<TokenProblem, 'text'> & { readonly text?: string };

export function workerAlarm(id: AlarmId, token: string, { summary, remedy, text = summary }: Facts): Alarm {
  return alarm(id, {
    about: [token],
    summary: `token ${token}: ${summary}`,
    remedy,
    warning: `token ${token}: ${text}`,
  });
}
