/** Builds the alarms about the broker's clock. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy, Step } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { formatSpan } from '../../common/format-span.ts';

const ACCEPT = lastmileLine`clock accept --reason '…'`;
const COMPARE = 'docs/runbooks/wrong-clock.md#1-compare-the-clocks';
const CHECK_AND_ACCEPT: Remedy = [
  { page: COMPARE, note: 'check the system time' },
  { command: ACCEPT, when: 'the system time is correct' },
];

export function outvotedAlarm(summary: string): Alarm {
  return alarm('clock-outvoted', {
    summary,
    remedy: [
      {
        page: 'docs/runbooks/wrong-clock.md#in-a-cluster',
        note: 'correct the system time, and the broker recovers by itself',
      },
      { command: ACCEPT, when: 'the system time is correct, and no majority is running to confirm it' },
    ],
  });
}

/** @param adoptedAt the system time at which the broker adopts the step, if it may */
export function steppedAlarm(summary: string, adoptedAt: number | undefined): Alarm {
  const remedy: [Step, ...Step[]] = [...CHECK_AND_ACCEPT];
  if (adoptedAt !== undefined) {
    remedy.push({ untilMs: adoptedAt, note: 'let the broker recover by itself after a steady minute' });
  }
  return alarm('clock-stepped', { summary, remedy });
}

/** Returns at most one alarm, because each remedy leads to the next. */
export function uncertaintyAlarms(uncertaintyMs: number, unseenMs: number): Alarm[] {
  if (!Number.isFinite(uncertaintyMs)) {
    const summary = 'the clock is not synchronised: time windows are closed';
    return [
      alarm('clock-unsynchronised', {
        summary,
        remedy: [{ page: COMPARE, note: 'let systemd-timesyncd reach a time server' }],
      }),
    ];
  }
  if (uncertaintyMs > 0) {
    const summary = `the clock may be wrong by ${uncertaintyMs} ms: time windows are closed if the policy's maxDoubt is lower`;
    return [alarm('clock-uncertain', { summary, remedy: CHECK_AND_ACCEPT })];
  }
  if (unseenMs === 0) return [];
  const summary = `the clock shows ${formatSpan(unseenMs)} that the broker did not see pass, so destruction and pruning wait that much longer`;
  return [alarm('clock-unseen-time', { summary, remedy: CHECK_AND_ACCEPT })];
}
