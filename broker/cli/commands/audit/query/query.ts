/** Implements `lastmile audit query`, which lists or counts the entries that match a filter. */

import { type Command, Option } from 'commander';
import { DEFAULT_LIMIT } from '../../../../audit/query/queries.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { USED } from '../../../../incident/impact/log-snapshot.ts';
import { count, positiveInteger } from '../../../input/arguments.ts';
import { requireRange, timeOrAgo } from '../../../input/time.ts';
import { formatOption } from '../../../investigation/query/entry-records.ts';
import {
  dimensionList,
  filterFromOptions,
  withFilterOptions,
} from '../../../investigation/query/filter-options.ts';
import { alsoOption, withHistory, withLogOptions } from '../../../investigation/query/open-history.ts';
import { listedBrokers } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { rejectUnusedOptions } from '../../../shared/unused-options.ts';
import { printCounts, printEntries, type QueryFlags } from './query-results.ts';

interface Flags extends QueryFlags {
  readonly count?: boolean;
  readonly users?: boolean;
}

const EXAMPLES = `
Examples:
  lastmile audit query --key payments/jwt --decision deny --since 2h
  lastmile audit query --kind key-use --decision allow --since 30d --count-by workload,key,rule
  lastmile audit query --key 'payments/*' --users --since 30d
  lastmile audit query --key payments/jwt --all --format csv
  lastmile audit query --since 1d --all --oldest-first --format ocsf
`;

export function addAuditQuery(audit: Command, context: CliContext): void {
  const command = audit
    .command('query')
    .summary('list or count entries')
    .alias('list')
    .description(
      'List matching audit entries, newest first, or count them. The total goes to standard error. Exit code 5 if the period starts before the log does.',
    )
    .option('--since <time>', 'start of the period: RFC 3339, or a time ago such as 15m, 2h or 7d', timeOrAgo)
    .option('--until <time>', 'end of the period, exclusive; same formats as --since', timeOrAgo)
    .option('--limit <n>', 'maximum number of entries to show', positiveInteger, DEFAULT_LIMIT)
    .addOption(
      new Option('--all', 'show all matching entries, for example to export them with --format').conflicts([
        'limit',
        'json',
      ]),
    )
    .option('--before <leaf>', 'show only entries before this leaf index', positiveInteger)
    .option('--from-leaf <leaf>', 'show only entries from this leaf index onwards', count)
    .option('--oldest-first', 'show the oldest entries first')
    .option('--count', 'print the exact count instead of the entries')
    .option(
      '--count-by <names>',
      'group counts by a comma-separated list of filter names, day, hour, encryption:NAME or claim:ISSUER:NAME',
      dimensionList,
    )
    .option(
      '--users',
      'show the users of a key: count only key uses that ran, by workload and key unless --count-by is given',
    )
    .addOption(formatOption('ocsf'))
    .addOption(alsoOption())
    .addHelpText('after', EXAMPLES)
    .action(async (given: Flags) => {
      const flags: Flags = given.users ? { countBy: ['workload', 'key'], ...given } : given;
      requireRange(flags);
      if (flags.before !== undefined && (flags.fromLeaf ?? 0) >= flags.before)
        throw new CliError(
          EXIT.usage,
          `--from-leaf ${flags.fromLeaf} must be less than --before ${flags.before}`,
        );
      const { since, until, users } = flags;
      const filter = { ...filterFromOptions(command), since, until, ...(users && { allOf: [USED] }) };
      const isCount = flags.count === true || flags.countBy !== undefined;
      if (isCount) rejectListingOptions(command, flags);
      if (flags.also?.length || listedBrokers(context, flags).length > 0) {
        rejectUnusedOptions(
          command,
          ['before', 'fromLeaf'],
          'leaf indexes differ between logs, so use --since and --until, or select one broker with --control',
        );
      }
      const print = isCount ? printCounts : printEntries;
      await withHistory(context, flags, command, ({ history }) => print(context, history, filter, flags));
    });
  withLogOptions(withFilterOptions(command), context);
}

function rejectListingOptions(command: Command, { format }: Flags): void {
  rejectUnusedOptions(command, ['limit', 'all', 'oldestFirst'], 'counts are always complete');
  if (format !== 'ocsf') return;
  throw new CliError(EXIT.usage, '--format ocsf applies to entries, not to counts', {
    advice: 'use --format jsonl or csv',
  });
}
