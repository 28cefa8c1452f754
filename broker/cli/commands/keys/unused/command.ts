/** Defines `lastmile keys unused`, which lists the keys that have no logged use in a period. */

import type { Command } from 'commander';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { timeOrAgo } from '../../../input/time.ts';
import { requireComplete } from '../../../investigation/query/gap-output.ts';
import { ALSO, clientOf, LIVE_HISTORY } from '../../../investigation/query/open-history.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';
import { findUsage } from './usage.ts';
import { usageText } from './usage-text.ts';

const DEFAULT_PERIOD = '90d';

export function addKeyUnused(keys: Command, context: CliContext): void {
  commandsOf(keys, context)('unused', {
    description:
      'List the keys that have no logged use in a period. Searches the audit log of every cluster member, and names the operations that are not logged. Exits with code 5 if a gap may hide a use. For auditors and operators.',
    options: {
      '--since <time>': {
        help: `start of the period: a date, RFC 3339, or an age such as 30d (default: ${DEFAULT_PERIOD})`,
        parse: timeOrAgo,
      },
      '--all': 'list every key, with its last use; --json always does',
      ...ALSO,
    },
    examples: ['lastmile keys unused', 'lastmile keys unused --since 30d --all'],
    connection: LIVE_HISTORY,
    timeoutSeconds: 30,
    prepare({ flags: { since = timeOrAgo(DEFAULT_PERIOD) } }) {
      if (Date.parse(since) < Date.now()) return since;
      throw new CliError(EXIT.usage, `--since ${since} is not in the past, so every key would look unused`);
    },
    async run(opened, { prepared: since }) {
      const catalog = await clientOf(opened).admin('ListKeyVersions', {});
      return await findUsage(opened.history, catalog, since);
    },
    text: (usage, { flags }) => usageText(usage, flags.all === true),
    verdict: ({ gaps }) => requireComplete(gaps),
  });
}
