/** Builds the alarms about writing and archiving the audit log. */

import { RECHECK_MS, type Retention } from '../../audit/retention/retention.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';

const REPAIR_DISK = { page: 'docs/runbooks/disk-full.md' } as const;
const UNBLOCK = 'docs/guides/audit-retention.md#if-pruning-is-blocked';

export function logWriteAlarms({ failure, checkpointWriteFailure }: Sequencer): Alarm[] {
  if (failure !== undefined) {
    const summary = `audit log: ${failure.message}: key use is stopped`;
    if (failure.reason !== 'AUDIT_INCONSISTENT') {
      return [alarm('log-unwritable', { summary, remedy: [REPAIR_DISK] })];
    }
    const remedy = [
      {
        page: 'docs/guides/harden.md#if-the-audit-log-is-inconsistent-at-startup',
        note: 'stop the broker, keep a copy of the log, and restore an intact one',
      },
      { page: 'docs/runbooks/alerts.md#restart-the-broker' },
    ] as const;
    return [alarm('log-inconsistent', { summary, remedy })];
  }
  if (checkpointWriteFailure === undefined) return [];
  const summary = `audit log: new entries get no checkpoint: ${checkpointWriteFailure}`;
  return [alarm('checkpoint-unwritable', { summary, remedy: [REPAIR_DISK] })];
}

/** @param signsWithinMs the time to the next signed checkpoint, or undefined while the log cannot be signed */
export function retentionAlarms(
  { obstacle, nextCheckAt }: Retention,
  signsWithinMs: number | undefined,
): Alarm[] {
  if (obstacle === undefined) return [];
  const summary = `audit log: old entries are not archived: ${obstacle.reason}`;
  const raise = (id: Alarm['id'], ...remedy: Alarm['remedy']) => [alarm(id, { summary, remedy })];
  switch (obstacle.cause) {
    case 'failed':
      return raise(
        'retention-failed',
        { page: UNBLOCK, note: 'repair the archive' },
        { command: lastmileLine`config reload`, note: 'try again now' },
      );
    case 'held':
      return raise('retention-held', {
        page: UNBLOCK,
        note: 'release the entries, and archiving resumes within seconds',
      });
    case 'misdated':
      return raise(
        'retention-misdated-entry',
        { page: 'docs/runbooks/wrong-clock.md', when: 'the clock is behind' },
        { untilMs: obstacle.untilMs },
      );
    case 'unsigned':
      if (signsWithinMs === undefined) {
        return raise('retention-awaits-checkpoint', {
          page: 'docs/runbooks/alerts.md#the-audit-log-is-unsigned',
          note: 'get the log signed, and archiving resumes within seconds',
        });
      }
      // The next check may come just before the checkpoint.
      return raise('retention-awaits-checkpoint', {
        untilMs: nextCheckAt + signsWithinMs + 2 * RECHECK_MS,
        note: 'let the broker sign its next checkpoint',
      });
  }
}
