/** Implements `lastmile audit tail`, which prints recent entries and follows new ones. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Command } from 'commander';
import { type Filter, TAIL_CALLS_FILTER } from '../../../../audit/query/filter.ts';
import { firstEntries, type LoggedEntry } from '../../../../audit/query/queries.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { LastmileError } from '../../../../client/transport/errors.ts';
import { type ApproversByEntry, approversOf } from '../../../../evidence/query/approvers.ts';
import { type ManifestCauses, manifestCauses } from '../../../../evidence/query/manifest-causes.ts';
import { oneNameNote } from '../../../../evidence/query/one-name.ts';
import { withTokenSerials } from '../../../../evidence/query/token-names.ts';
import { count, positiveInteger } from '../../../input/arguments.ts';
import { brokerQueries, filterMessage, loggedEntry } from '../../../investigation/query/broker-queries.ts';
import {
  CSV_HEADER,
  ENTRY_FORMAT,
  type EntryFormat,
  entryRecord,
} from '../../../investigation/query/entry-records.ts';
import { entryTable } from '../../../investigation/query/entry-table.ts';
import { FILTER_OPTIONS, filterFromOptions } from '../../../investigation/query/filter-options.ts';
import { coverageText } from '../../../investigation/query/gap-output.ts';
import { CONTROL } from '../../../runner/connections.ts';
import { commandsOf } from '../../../runner/runner.ts';
import type { CliContext } from '../../../shared/context.ts';
import { paragraph } from '../../../shared/layout.ts';
import type { FlagsOf } from '../../../shared/options.ts';
import { printable, write } from '../../../shared/output.ts';
import { terminalSize } from '../../../shared/terminal-size.ts';

const OPTIONS = {
  '--last <n>': { help: 'number of earlier entries to print first', parse: count, default: 10 },
  '--from-leaf <leaf>': { help: 'start at this leaf index instead', parse: count, conflicts: ['last'] },
  '--limit <n>': { help: 'exit after this many entries', parse: positiveInteger },
  '--format <name>': ENTRY_FORMAT,
  ...FILTER_OPTIONS,
} as const;

interface Batch {
  readonly entries: readonly LoggedEntry[];
  readonly approvers?: ApproversByEntry;
  readonly causes?: ManifestCauses;
}

interface Tail {
  readonly origin: string | undefined;
  readonly batches: AsyncIterable<Batch>;
  readonly limit: number;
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
  commandsOf(audit, context)('tail', {
    summary: 'follow new entries',
    description:
      "Print the latest entries, then each new one, until interrupted. No entry is skipped or repeated, even across a broker restart, except that the entries for tail's own calls are hidden. --json prints JSON Lines.",
    examples: ['lastmile audit tail --kind key-use --last 5 --limit 1'],
    options: OPTIONS,
    connection: CONTROL,
    timeoutSeconds: 30,
    prepare: ({ command }) => filterFromOptions(command),
    async run(client, { flags, prepared }) {
      const filter = await withTokenSerials({ log: brokerQueries(client), client }, prepared);
      return await startTail(context, client, filter, flags);
    },
    text: (tail) => tailText(tail, 'table'),
    formats: {
      json: (tail) => tailText(tail, 'jsonl'),
      jsonl: (tail) => tailText(tail, 'jsonl'),
      csv: (tail) => tailText(tail, 'csv'),
      ocsf: (tail) => tailText(tail, 'ocsf'),
    },
    // `--limit` ends a stream that has no end of its own, so it cuts no list.
    omissions: () => [],
  });
}

async function startTail(
  context: CliContext,
  client: ControlClient,
  filter: Filter,
  flags: FlagsOf<typeof OPTIONS>,
): Promise<Tail> {
  const { last, fromLeaf, format, limit = Number.POSITIVE_INFINITY } = flags;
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
  const note = oneNameNote(filter, earlier.scoped);
  if (note !== undefined) await write(context.stderr, paragraph('', note, 2));
  return { origin: earlier.origin, batches: follow(context, client, filter, from, format), limit };
}

async function* tailText({ origin, batches, limit }: Tail, format: EntryFormat): AsyncGenerator<string> {
  if (format === 'csv') yield CSV_HEADER;
  let shown = 0;
  let shownColumns: string | undefined;
  for await (const { entries: all, approvers, causes } of batches) {
    const entries = all.slice(0, limit - shown);
    if (format === 'table') {
      const text = entryTable(entries, causes);
      const head = text.slice(0, text.indexOf('\n') + 1);
      // On a terminal, other columns may fit this batch.
      const columns = terminalSize() === undefined ? '' : head.replaceAll(' ', '');
      yield columns === shownColumns ? text.slice(head.length) : text;
      shownColumns = columns;
    } else yield entries.map((logged) => entryRecord(logged, format, { origin, approvers })).join('');
    shown += entries.length;
    if (shown === limit) return;
  }
}

async function batchOf(
  client: ControlClient,
  entries: readonly LoggedEntry[],
  format: EntryFormat,
): Promise<Batch> {
  const log = brokerQueries(client);
  const rows = entries.map(({ entry }) => ({ entry, log }));
  if (format === 'table') return { entries, causes: await manifestCauses(rows) };
  if (format === 'csv') return { entries, approvers: await approversOf(rows) };
  return { entries };
}

async function* follow(
  { stderr }: CliContext,
  client: ControlClient,
  filter: Filter,
  from: number,
  format: EntryFormat,
): AsyncGenerator<Batch> {
  let isUnreachable = false;
  for (let fromLeaf = from; ;) {
    try {
      const { entries, continueFrom, prunedBefore, logSize } = await client.audit('Tail', {
        filter: filterMessage(filter),
        fromLeaf,
      });
      if (isUnreachable) await write(stderr, 'the broker is reachable again\n');
      isUnreachable = false;
      if (prunedBefore > fromLeaf) await write(stderr, coverageText({ prunedBefore, scoped: false }));
      if (entries.length > 0) yield await batchOf(client, entries.map(loggedEntry), format);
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
