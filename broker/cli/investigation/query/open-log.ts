/** Opens the audit log that a command queries, either through a broker or from a directory. */

import { resolve } from 'node:path';
import type { Command } from 'commander';
import { type OpenCopy, openCopy } from '../../../audit/query/index/copy.ts';
import { Search } from '../../../audit/query/index/search.ts';
import type { Coverage, LogQueries } from '../../../audit/query/queries.ts';
import { TlogError } from '../../../audit/tlog/hash.ts';
import type { PublishedLog } from '../../../audit/tlog/published.ts';
import { readSegment, SEGMENTS, segmentGeneration } from '../../../audit/write/segment.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { commandName } from '../../../common/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import {
  logFromBroker,
  logFromDirectory,
  type ReadableEntries,
  toLogReadError,
  withReadProgress,
} from '../../input/log-entries.ts';
import { type ConnectionFlags, withConnection, withControlClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';
import { rejectConnectionOptions, rejectUnusedOptions } from '../../shared/unused-options.ts';
import { SET_ARCHIVE } from './archive-location.ts';
import { withArchives } from './archived-log.ts';
import { brokerQueries } from './broker-queries.ts';
import { originIn } from './dead-log.ts';

export const ARCHIVE_HINT: string = `to include archived entries, ${SET_ARCHIVE}; or use ${commandName('audit restore')} to add them to a copy of the log, and query it with --directory`;

export interface LogFlags extends ConnectionFlags {
  readonly directory?: string | undefined;
  readonly index?: string | undefined;
  /** Replaces the published files of `directory`. */
  readonly files?: ReadableEntries | undefined;
}

export function withLogOptions(command: Command, context: CliContext): Command {
  command
    .option('--directory <dir>', 'query a copy of the log instead of the broker; the copy is not verified')
    .option('--index <file>', "store the copy's index in this file, to speed up later queries");
  return withConnection(command, context, 30);
}

/** Like `withRetainedLog`, but includes the log's configured archive. */
export function withQueryableLog<T>(
  context: CliContext,
  flags: LogFlags,
  command: Command | undefined,
  ask: Parameters<typeof withRetainedLog<T>>[3],
): Promise<T> {
  return withRetainedLog(context, flags, command, (log, client, omitted) => {
    const source = { origin: '', log, client, directory: flags.directory };
    return withArchives(context, [source], flags, ([whole = source]) => ask(whole.log, client, omitted));
  });
}

/**
 * `client` is undefined for a copy, and `omitted` describes its unpublished entries. Exits with code 5 if entries are
 * missing, or 4 if one is damaged.
 */
export async function withRetainedLog<T>(
  context: CliContext,
  flags: LogFlags,
  command: Command | undefined,
  ask: (log: LogQueries, client: ControlClient | undefined, omitted?: readonly string[]) => Promise<T>,
): Promise<T> {
  return await withLog(context, flags, command, {
    broker: (client) => ask(brokerQueries(client, context.onProgress), client),
    async copy({ index, source }, omitted) {
      const origin = flags.directory && (await originIn(context, flags.directory));
      return await ask(Object.assign(new Search(index, source), { origin }), undefined, omitted);
    },
  });
}

/** Like `withRetainedLog`, but with separate callbacks for a broker and for a copy. */
export async function withLog<T>(
  context: CliContext,
  flags: LogFlags,
  command: Command | undefined,
  use: {
    broker(client: ControlClient): Promise<T>;
    copy(copy: OpenCopy, omitted: readonly string[]): Promise<T>;
  },
): Promise<T> {
  if (flags.directory === undefined) {
    if (command !== undefined)
      rejectUnusedOptions(command, ['index'], 'without --directory the broker uses its own index');
    return await withControlClient(context, flags, (client) =>
      use
        .broker(client)
        .catch((error: unknown) => Promise.reject(toLogReadError(error, logFromBroker(client)))),
    );
  }
  if (command !== undefined) rejectConnectionOptions(command, '--directory does not contact a broker');
  const log = withReadProgress(context, flags.files ?? logFromDirectory(context, flags.directory));
  const path = flags.index === undefined ? undefined : resolve(context.cwd, flags.index);
  const warn = (message: string, error: unknown) =>
    context.stderr.write(`${message}: ${printable(String(error))}\n`);
  try {
    const size = await log.treeSize();
    const omitted: string[] = [];
    const end = await endOfSegments(log, (message, error) => omitted.push(`${message}: ${error}`));
    if (end > size)
      omitted.push(
        `entries ${size} to ${end - 1} are only in segments/ and are not included: their broker had not published them yet`,
      );
    for (const message of omitted) context.stderr.write(`${printable(message)}\n`);
    using copy = await openCopy(log, size, path, warn).catch((cause: unknown) => {
      if (cause instanceof TlogError || cause instanceof CliError || path === undefined) throw cause;
      throw new CliError(EXIT.usage, `cannot use ${flags.index} as an index: ${(cause as Error).message}`, {
        advice: 'name a new file; one command at a time can use it',
        cause,
      });
    });
    return await use.copy(copy, omitted);
  } catch (error) {
    throw toLogReadError(error, log);
  }
}

/** Returns the leaf index after the write-ahead segments. It can exceed the tree size of a running or killed broker. */
async function endOfSegments(
  log: PublishedLog,
  onWarning: (message: string, error: unknown) => void,
): Promise<number> {
  let end = 0;
  try {
    for (const name of (await log.list?.(SEGMENTS)) ?? []) {
      if (segmentGeneration(name) === undefined) continue;
      const bytes = await log.read(`${SEGMENTS}/${name}`);
      const last = bytes && readSegment(bytes).batches.at(-1);
      if (last !== undefined) end = Math.max(end, last.firstLeaf + last.entries.length);
    }
  } catch (error) {
    onWarning(`${SEGMENTS}/ may contain newer entries that are not included`, error);
  }
  return end;
}

export function coverageText({ scoped, prunedBefore, otherOrigins = [] }: Omit<Coverage, 'logSize'>): string {
  return (
    (scoped ? 'your role can read only part of the log, and this result covers only that part\n' : '') +
    (prunedBefore > 0
      ? `entries before ${prunedBefore} were pruned and may be missing from this result\n${ARCHIVE_HINT}\n`
      : '') +
    omittedLogsText(otherOrigins)
  );
}

export function omittedLogsText(origins: readonly string[]): string {
  return origins.length === 0
    ? ''
    : `not included: the logs of ${printable(origins.join(', '))}, brokers of the same cluster\n`;
}
