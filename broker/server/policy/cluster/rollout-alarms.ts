/** Builds the alarms about a cluster's policy that is staged, or that this broker does not enforce. */

import { lastmileLine } from '../../../base/command-hint.ts';
import { type Alarm, alarm } from '../../../common/alarms/alarm.ts';
import type { Stage } from '../../../state/tables/activation-rows.ts';
import { rolloutDeadline } from './verdict.ts';

export function notEnforcingAlarm(reason: string): Alarm {
  return alarm('cluster-policy-rejected', {
    summary: `the cluster's policy is not active on this broker: ${reason}`,
    remedy: [{ page: 'docs/reference/cluster-operations.md#if-a-broker-rejects-the-policy' }],
  });
}

export function stageAlarm(stage: Stage, now: number): Alarm {
  const { hash } = stage.activation;
  const summary = `the policy ${hash} is being staged, at ${stage.brokers.join(', ') || 'no broker yet'}`;
  const facts = { about: [hash], summary };
  const show = { command: lastmileLine`policy stage`, note: 'see what the rollout waits for' };
  const untilMs = rolloutDeadline(stage);
  if (now < untilMs) return alarm('cluster-policy-staged', { ...facts, remedy: [show, { untilMs }] });
  return alarm('cluster-policy-stage-overdue', {
    ...facts,
    summary: `${summary}, for longer than planned`,
    remedy: [
      show,
      { command: lastmileLine`policy abort --reason '…'`, when: 'the previous policy may stay active' },
    ],
  });
}
