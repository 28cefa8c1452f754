/** Implements `lastmile audit tail`, which prints recent entries and follows new ones. */

import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, Option } from 'commander';
import { type Filter, TAIL_CALLS_FILTER } from '../../../../audit/query/filter.ts';
import { firstEntries, type LoggedEntry } from '../../../../audit/query/queries.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { LastmileError } from '../../../../client/transport/errors.ts';
import { count, positiveInteger } from '../../../input/arguments.ts';
import { brokerQueries, filterMessage, loggedEntry } from '../../../investigation/query/broker-queries.ts';
import {
  CSV_HEADER,
  type EntryFormat,
  entryRecords,
  formatOption,
} from '../../../investigation/query/entry-records.ts';
import { entryTable } from '../../../investigation/query/entry-table.ts';
import { filterFromOptions, withFilterOptions } from '../../../investigation/query/filter-options.ts';
import { coverageText } from '../../../investigation/query/gap-output.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../../shared/connection.ts';
import type { CliContext } from '../../../shared/context.ts';
import { printable, write } from '../../../shared/output.ts';

interface Flags extends ConnectionFlags {
  readonly last: number;
  readonly fromLeaf?: number;
  readonly limit?: number;
  readonly format: EntryFormat;
}

/** Errors that a broker restart or upgrade can cause. */
const TRANSIENT: ReadonlySet<string> = new Set([
  'BROKER_UNREACHABLE',
  'CONNECTION_LOST',
  'DEADLINE_EXCEEDED',
  'BUSY',
  'AUDIT_UNAVAILABLE',
]);
/** Pause between polls once caught up, because each poll adds an audit entry. */
const PAUSE_MS = 500;

export function addAuditTail(audit: Command, context: CliContext): void {
  const command = audit
    .command('tail')
    .summary('follow new entries')
    .description(
      "Print the latest entries, then each new one, until interrupted. No entry is skipped or repeated, even across a broker restart, except that the entries for tail's own calls are hidden. --json prints JSON Lines.",
    )
    .option('--last <n>', 'number of earlier entries to print first', count, 10)
    .addOption(
      new Option('--from-leaf <leaf>', 'start at this leaf index instead').argParser(count).conflicts('last'),
    )
    .option('--limit <n>', 'exit after this many entries', positiveInteger)
    .addOption(formatOption('ocsf'))
    .addHelpText('after', '\nExample:\n  lastmile audit tail --kind key-use --last 5 --limit 1\n')
    .action(async (flags: Flags) => {
      const filter = filterFromOptions(command);
      await withControlClient(context, flags, (client) => printTail(context, client, filter, flags));
    });
  withConnection(withFilterOptions(command), context, 30);
}

async function printTail(
  context: CliContext,
  client: ControlClient,
  filter: Filter,
  flags: Flags,
): Promise<void> {
  const { last, fromLeaf, limit = Number.POSITIVE_INFINITY } = flags;
  const format = flags.json === true ? 'jsonl' : flags.format;
  const before = last === 0 || fromLeaf !== undefined ? 0 : undefined;
  const earlier = await firstEntries(
    brokerQueries(client),
    { allOf: [filter], not: TAIL_CALLS_FILTER },
    { limit: last || 1, before },
  );
  const from = fromLeaf ?? earlier.entries.at(-1)?.leafIndex ?? earlier.logSize;
  await write(
    context.stderr,
    `following from entry ${from}\n${coverageText({ ...earlier, prunedBefore: 0 })}`,
  );
  if (format === 'csv') await write(context.stdout, CSV_HEADER);
  let shown = 0;
  for await (const batch of follow(context, client, filter, from)) {
    const entries = batch.slice(0, limit - shown);
    const text = format === 'table' ? entryTable(entries) : entryRecords(entries, format, earlier.origin);
    await write(context.stdout, format === 'table' && shown > 0 ? text.slice(text.indexOf('\n') + 1) : text);
    shown += entries.length;
    if (shown === limit) return;
  }
}

async function* follow(
  { stderr }: CliContext,
  client: ControlClient,
  filter: Filter,
  from: number,
): AsyncGenerator<readonly LoggedEntry[]> {
  let isUnreachable = false;
  for (let fromLeaf = from; ; ) {
    try {
      const { entries, continueFrom, prunedBefore, logSize } = await client.audit('Tail', {
        filter: filterMessage(filter),
        fromLeaf,
      });
      if (isUnreachable) await write(stderr, 'the broker is reachable again\n');
      isUnreachable = false;
      if (prunedBefore > fromLeaf) await write(stderr, coverageText({ prunedBefore, scoped: false }));
      if (entries.length > 0) yield entries.map(loggedEntry);
      fromLeaf = continueFrom;
      if (continueFrom >= logSize) await sleep(PAUSE_MS);
    } catch (error) {
      if (!(error instanceof LastmileError && TRANSIENT.has(error.reason))) throw error;
      if (!isUnreachable)
        await write(stderr, `${printable(error.message)}; waiting to resume from entry ${fromLeaf}\n`);
      isUnreachable = true;
      await sleep(PAUSE_MS);
    }
  }
}
