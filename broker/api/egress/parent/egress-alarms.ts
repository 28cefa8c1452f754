/** Builds the alarms about the egress process and its notifications. */

import { type Alarm, alarm } from '../../../common/alarms/alarm.ts';
import type { EgressProcessStatus } from './egress-supervisor.ts';

const RUNBOOK = 'docs/runbooks/alerts.md#deliveries-fail';

export function egressAlarms(status: EgressProcessStatus | undefined): Alarm[] {
  if (status === undefined) return [];
  const { isReady, lost, queued, failing } = status;
  const found = isReady ? [] : [notReadyAlarm(status)];
  for (const { destination, since, why } of failing) {
    found.push(
      alarm('notifications-failing', {
        about: [destination],
        summary: `courier: ${destination} has accepted nothing since ${since}: ${why}; ${queued} deliveries are queued`,
        remedy: [{ page: RUNBOOK, note: 'repair the destination, or correct its settings' }],
      }),
    );
  }
  if (lost > 0) {
    found.push(
      alarm('notifications-lost', {
        summary: `courier: ${lost} deliveries were dropped since the broker started`,
        remedy: [
          { page: 'docs/runbooks/alerts.md#notifications-were-lost', note: 'find the missed events' },
          { page: 'docs/runbooks/alerts.md#restart-the-broker', when: 'you have reviewed them' },
        ],
      }),
    );
  }
  return found;
}

function notReadyAlarm({ untaken, readyByMs = 0 }: EgressProcessStatus): Alarm {
  const waiting = untaken === 0 ? '' : `; ${untaken} notifications are waiting for it`;
  const summary = `courier: the egress process is not ready, so no notifications are sent${waiting}`;
  if (Date.now() < readyByMs) return alarm('egress-starting', { summary, remedy: [{ untilMs: readyByMs }] });
  return alarm('egress-down', {
    summary,
    remedy: [{ page: RUNBOOK, note: 'fix the cause that the operational log gives' }],
  });
}
