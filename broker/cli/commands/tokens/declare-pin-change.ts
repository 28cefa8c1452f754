/** Defines `lastmile tokens declare-pin-change`. */

import type { Command } from 'commander';
import { commandName } from '../../../base/command-hint.ts';
import { pinDateText } from '../../../evidence/shared/pin-date-text.ts';
import { timeOrAgo } from '../../input/time.ts';
import { CONTROL } from '../../runner/connections.ts';
import { changeEach, EACH_OUTCOME } from '../../runner/each-subject.ts';
import { commandsOf } from '../../runner/runner.ts';
import { REASON } from '../../shared/common-options.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';

export function addDeclarePinChange(tokens: Command, context: CliContext): void {
  commandsOf(tokens, context)('declare-pin-change', {
    description: `Record when a PIN was changed with the vendor's tools. It changes no PIN, and the audit log names you. ${commandName('tokens change-pin')} records its own changes.`,
    arguments: { '<token...>': 'token names from lastmile.yaml, or serial numbers' },
    options: {
      ...REASON,
      '--date <time>': {
        help: 'when the PIN was changed, such as 2026-11-20 or 30d for 30 days ago; by default, now',
        parse: timeOrAgo,
      },
    },
    examples: ['lastmile tokens declare-pin-change a --date 30d --reason "changed with lunacm, ticket 4711"'],
    notes: 'To correct a date, declare the right one. In a cluster, run the command at one member.',
    connection: CONTROL,
    run(client, input) {
      const { reason, date: changedAt = '' } = input.flags;
      return changeEach(input, input.args.token, {
        change: (token) => client.admin('DeclarePinChange', { token, reason, changedAt }),
        line: (declared) => printable(`${declared.token}: its PIN has ${pinDateText(declared)}`),
      });
    },
    ...EACH_OUTCOME,
  });
}
