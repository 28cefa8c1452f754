/** Implements `lastmile audit query`, which lists or counts the entries that match a filter. */

import type { Command } from 'commander';
import type { Filter } from '../../../../audit/query/filter.ts';
import type { Text } from '../../../../common/advice.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { startsHint } from '../../../../evidence/query/manifest-causes.ts';
import { oneNameNote } from '../../../../evidence/query/one-name.ts';
import { withSerialsIn } from '../../../../evidence/query/token-names.ts';
import { USED } from '../../../../incident/impact/log-snapshot.ts';
import { requireRange } from '../../../input/time.ts';
import { filterFromOptions } from '../../../investigation/query/filter-options.ts';
import { requireCompleteListing } from '../../../investigation/query/gap-output.ts';
import { HISTORY } from '../../../investigation/query/open-history.ts';
import type { Output } from '../../../runner/printing.ts';
import { commandsOf, type Input } from '../../../runner/runner.ts';
import { listedBrokers } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { paragraph, wrappedOnTerminal } from '../../../shared/layout.ts';
import { rejectUnusedOptions } from '../../../shared/unused-options.ts';
import { countEntries } from './counting.ts';
import { Listing } from './listing.ts';
import { type LinkOf, QUERY_OPTIONS, type QueryAnswer, type QueryFlags } from './query-answer.ts';

const output = (answer: QueryAnswer): Output => answer.output();

export function addAuditQuery(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('query', {
    summary: 'list or count entries',
    aliases: ['list'],
    description:
      'List matching audit entries, newest first, or count them. The total goes to standard error. Exit code 5 if the period starts before the log does, or if the default limit cuts the list of --json.',
    examples: [
      'lastmile audit query --key payments/jwt --decision deny --since 2h',
      'lastmile audit query --kind key-use --decision allow --since 30d --count-by workload,key,rule',
      "lastmile audit query --key 'payments/*' --users --since 30d",
      'lastmile audit query --key payments/jwt --format csv',
      'lastmile audit query --person alice --since 30d',
      'lastmile audit query --since 1d --all --oldest-first --format ocsf',
    ],
    options: QUERY_OPTIONS,
    connection: HISTORY,
    prepare: checkedFilter,
    async run(opened, { flags, command, prepared }): Promise<QueryAnswer> {
      const filter = await withSerialsIn(opened, prepared);
      // An exported file cannot show that it is only the first page.
      const isWholeExport = flags.format !== 'table' && command.getOptionValueSource('limit') === 'default';
      async function query(selected: Filter, linkOf?: LinkOf): Promise<QueryAnswer> {
        if (isCount(flags)) return await countEntries(opened, selected, flags);
        return new Listing(opened, selected, isWholeExport ? { ...flags, all: true } : flags, linkOf);
      }
      if (flags.person === undefined) return await query(filter);
      // Loaded here, because most queries read no policy.
      const { personAnswer } = await import('./person-answer.ts');
      return await personAnswer(opened, flags.person, filter, flags, query);
    },
    // Scripts read the output of `--count` as a number, so no note may follow it there.
    format: ({ flags }) => (flags.count && !isGrouped(flags) ? 'number' : flags.format),
    text: output,
    brief: (answer) => answer.brief?.() ?? answer.output(),
    formats: { csv: output, jsonl: output, ocsf: output, number: output },
    async json(answer, { prepared, flags }) {
      const json = await answer.json();
      const note = personNote(answer, prepared, flags);
      return note === undefined ? json : { ...json, notes: [String(note)] };
    },
    omissions: (answer) => answer.omissions,
    footer(answer, { prepared, flags }, isBrief) {
      const note = personNote(answer, prepared, flags);
      return (
        wrappedOnTerminal(answer.footer(isBrief) + startsHint(prepared)) +
        (note ? paragraph('', note, 2) : '')
      );
    },
    verdict: ({ gaps, found }) => requireCompleteListing(context, gaps, found),
  });
}

/** `--users` asks which IDs used a key, and no vote is a use. */
function personNote(
  { isScoped }: QueryAnswer,
  filter: Filter,
  { person, users }: QueryFlags,
): Text | undefined {
  return person !== undefined || users ? undefined : oneNameNote(filter, isScoped);
}

function isGrouped({ users, countBy }: QueryFlags): boolean {
  return users === true || countBy !== undefined;
}

function isCount(flags: QueryFlags): boolean {
  return flags.count === true || isGrouped(flags);
}

function checkedFilter({ flags, command, context }: Input<unknown, QueryFlags>): Filter {
  const { since, until, users, fromLeaf, before } = flags;
  requireRange(flags);
  if (before !== undefined && (fromLeaf ?? 0) >= before) {
    throw new CliError(EXIT.usage, `--from-leaf ${fromLeaf} must be less than --before ${before}`);
  }
  const filter = { ...filterFromOptions(command), since, until, ...(users && { allOf: [USED] }) };
  if (isCount(flags)) rejectListingOptions(command, flags);
  if (flags.all && flags.json) {
    throw new CliError(EXIT.usage, '--all cannot be used with --json, which prints one page', {
      advice: 'use --all --format jsonl to print every entry as JSON',
    });
  }
  if (flags.also.length > 0 || listedBrokers(context, flags).length > 0) {
    rejectUnusedOptions(
      command,
      ['before', 'fromLeaf'],
      'leaf indexes differ between logs, so use --since and --until, or select one broker with --control',
    );
  }
  return filter;
}

function rejectListingOptions(command: Command, { format }: QueryFlags): void {
  rejectUnusedOptions(command, ['limit', 'all', 'oldestFirst'], 'counts are always complete');
  if (format !== 'ocsf') return;
  throw new CliError(EXIT.usage, '--format ocsf applies to entries, not to counts', {
    advice: 'use --format jsonl or csv',
  });
}
