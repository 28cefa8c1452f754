/** Raises alarms if approvals are stopped, or if approvers leave a request waiting. */

import { lastmileLine } from '../../base/command-hint.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';

const MAX_PENDING_MS = 4 * 3_600_000;

interface ApprovalState {
  readonly stopped: string | undefined;
  backlog(): { readonly since: number | undefined };
}

export function approvalAlarms(approvals: ApprovalState, now: number): Alarm[] {
  if (approvals.stopped !== undefined) return [stoppedAlarm(approvals.stopped)];
  const { since = now } = approvals.backlog();
  return now - since > MAX_PENDING_MS ? [waitingAlarm(since)] : [];
}

function stoppedAlarm(why: string): Alarm {
  const summary = `approvals are stopped: ${why}`;
  const command = lastmileLine`approvals accept-state --reason '…'`;
  return alarm('approvals-stopped', {
    summary,
    remedy: [{ command, when: 'you know why the state changed', note: 'close all open approvals' }],
  });
}

function waitingAlarm(since: number): Alarm {
  return alarm('approvals-waiting', {
    summary: `an approval request has been pending since ${new Date(since).toISOString()}`,
    remedy: [
      { command: lastmileLine`approvals list`, note: 'find the request' },
      {
        page: 'docs/guides/approvals.md#approve-or-reject-from-the-command-line',
        note: 'have it approved or rejected',
      },
    ],
  });
}
