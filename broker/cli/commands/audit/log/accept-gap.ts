/** Implements `lastmile audit accept-gap`, which accepts that a log lacks the entries of an interval. */

import type { Command } from 'commander';
import { sinceAfter } from '../../../../audit/history/gap-advice.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { absoluteTime } from '../../../input/time.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { fields, json, write } from '../../../shared/output.ts';

interface Flags extends ConnectionFlags {
  readonly origin: string;
  readonly since: string;
  readonly until: string;
  readonly reason: string;
}

export function addAuditAcceptGap(audit: Command, context: CliContext): void {
  const command = audit
    .command('accept-gap')
    .summary('accept that entries of a period are gone')
    .description(
      'Accept that one log permanently lacks the entries of an interval. Listings then name the gap in a note and exit 0. An answer such as "none" or "unused" over that time still exits 5. This cannot be undone. Under `governance`, repeat the command once it is approved. For administrators.',
    )
    .requiredOption('--origin <origin>', 'the log whose entries are missing')
    .requiredOption('--since <time>', 'start of the interval: RFC 3339', absoluteTime)
    .requiredOption('--until <time>', 'end of the interval, inclusive, and not in the future', absoluteTime)
    .requiredOption('--reason <text>', 'reason to record in the audit log; every reader of the log sees it')
    .addHelpText(
      'after',
      '\nExample:\n  lastmile audit accept-gap --origin example.org/lastmile --since 2026-03-01T02:00:00Z --until 2026-03-01T09:30:00Z --reason INC-81\n',
    )
    .action(async (flags: Flags) => {
      const { origin, since, until, reason } = flags;
      if (since > until) throw new CliError(EXIT.usage, `--since ${since} is after --until ${until}`);
      const { gap, isChanged, log } = await withControlClient(context, flags, (client) =>
        client.admin('AcceptGap', { origin, since, until, reason }),
      );
      if (!gap) throw new Error('the response to AcceptGap has no gap');
      const text = fields([
        [isChanged ? 'accepted' : 'already accepted', `${gap.origin}, from ${gap.since} until ${gap.until}`],
        ['by', `${gap.by} at ${gap.at}`],
        ['log entry', log?.leafIndex],
      ]);
      const next = `To conclude that something did not happen, use --since ${sinceAfter([{ interval: gap }])} or later.\n`;
      await write(context.stdout, flags.json === true ? json({ gap, isChanged, log }) : text + next);
    });
  withConnection(command, context);
}
