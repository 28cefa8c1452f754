/** Implements `lastmile audit accept-gap`, which accepts that a log lacks the entries of an interval. */

import type { Command } from 'commander';
import { sinceAfter } from '../../../../audit/history/gap-advice.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { absoluteTime } from '../../../input/time.ts';
import { CONTROL } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';
import { fields } from '../../../shared/output.ts';

export function addAuditAcceptGap(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('accept-gap', {
    summary: 'accept that entries of a period are gone',
    description:
      'Accept that one log permanently lacks the entries of an interval. Listings then name the gap in a note and exit 0. An answer such as "none" or "unused" over that time still exits 5. This cannot be undone. Under `governance`, repeat the command once it is approved. For administrators.',
    options: {
      '--origin <origin>': { help: 'the log whose entries are missing', required: true },
      '--since <time>': { help: 'start of the interval: RFC 3339', parse: absoluteTime, required: true },
      '--until <time>': {
        help: 'end of the interval, inclusive, and not in the future',
        parse: absoluteTime,
        required: true,
      },
      '--reason <text>': {
        help: 'reason to record in the audit log; every reader of the log sees it',
        required: true,
      },
    },
    examples: [
      'lastmile audit accept-gap --origin example.org/lastmile --since 2026-03-01T02:00:00Z --until 2026-03-01T09:30:00Z --reason INC-81',
    ],
    connection: CONTROL,
    prepare({ flags: { since, until } }) {
      if (since > until) throw new CliError(EXIT.usage, `--since ${since} is after --until ${until}`);
    },
    async run(client, { flags: { origin, since, until, reason } }) {
      const { gap, isChanged, log } = await client.admin('AcceptGap', { origin, since, until, reason });
      if (!gap) throw new Error('the response to AcceptGap has no gap');
      return { gap, isChanged, log };
    },
    text({ gap, isChanged, log }) {
      const text = fields([
        [isChanged ? 'accepted' : 'already accepted', `${gap.origin}, from ${gap.since} until ${gap.until}`],
        ['by', `${gap.by} at ${gap.at}`],
        ['log entry', log?.leafIndex],
      ]);
      return `${text}To conclude that something did not happen, use --since ${sinceAfter([{ interval: gap }])} or later.\n`;
    },
  });
}
