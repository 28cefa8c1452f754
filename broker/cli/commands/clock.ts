/** Defines `lastmile clock`, which shows the broker's clock and clears its uncertainty. */

import type { Command } from 'commander';
import { lastmile } from '../../base/command-hint.ts';
import { formatSpan } from '../../common/format-span.ts';
import type { ClockStatus__Output } from '../../proto/gen/lastmile/v1/ClockStatus.ts';
import { CONTROL } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import type { CliContext } from '../shared/context.ts';
import { fields } from '../shared/output.ts';

export function addClock(program: Command, context: CliContext): void {
  const clock = program
    .command('clock')
    .description('Manage the clock that the broker uses for time windows and expiry.');
  const add = commandsOf(clock, context);
  add('show', {
    description:
      'Show the broker’s time, the system time, the clock uncertainty and the unseen time. For operators.',
    examples: ['lastmile clock show'],
    connection: CONTROL,
    run: async (client) => (await client.admin('GetStatus', {})).clock,
    text: clockText,
  });
  add('accept', {
    description:
      'Confirm that the system time is correct. Use it after the clock has jumped, a start with a wrong date, or downtime of over a day. Dated signatures, time windows and approvals resume, and postponed destruction and pruning proceed. Compare the time with an independent clock first. For operators.',
    options: {
      '--reason <text>': { help: 'how you verified the time; recorded in the audit log', required: true },
    },
    examples: ['lastmile clock accept --reason "NTP was down, INC-12; compared"'],
    connection: CONTROL,
    run: (client, { flags: { reason } }) => client.admin('AcceptClock', { reason }),
    json: ({ clock, log }) => ({ clock, log }),
    text: ({ clock, log }) => clockText(clock) + fields([['log entry', log?.leafIndex]]),
  });
}

function clockText(clock: ClockStatus__Output | null | undefined): string {
  return fields([
    ['clock', clock?.now],
    ['machine', clock?.machine],
    ['uncertainty', clockUncertaintyText(clock)],
    ['unseen time', unseenTimeText(clock)],
    ['problem', clock?.datingProblem],
  ]);
}

export function unseenTimeText(clock: ClockStatus__Output | null | undefined): string {
  const unseenMs = clock?.unseenMs ?? 0;
  if (unseenMs === 0) return '';
  return `${formatSpan(unseenMs)}, which postpones destruction and pruning: if the system time is correct, run ${lastmile`clock accept --reason '…'`}`;
}

export function clockUncertaintyText(clock: ClockStatus__Output | null | undefined): string {
  if (clock?.inDoubt !== true) return '';
  return clock.doubtMs === 0 ? 'may be wrong by an unknown amount' : `may be wrong by ${clock.doubtMs} ms`;
}
