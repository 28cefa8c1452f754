/** Extends a pruned log with the entries in its archive, without restoring them. */

import { resolve } from 'node:path';
import { requireBundleOf } from '../../../audit/publish/pruned-prefix.ts';
import { logStartOf } from '../../../audit/query/completeness.ts';
import { openCopy } from '../../../audit/query/index/copy.ts';
import { Search } from '../../../audit/query/index/search.ts';
import type { Coverage, LeafRange, LogQueries } from '../../../audit/query/queries.ts';
import { Archive, archivePath } from '../../../audit/retention/archive.ts';
import { PRUNED } from '../../../audit/tlog/pruned.ts';
import { MissingError, type PublishedLog, requireTile } from '../../../audit/tlog/published.ts';
import { parseTilePath, TILE_WIDTH } from '../../../audit/tlog/tile.ts';
import { FileStorage } from '../../../audit/write/file-storage.ts';
import { readIfPresent, StorageError } from '../../../audit/write/storage.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { logFromBroker, logFromDirectory, toLogReadError } from '../../input/log-entries.ts';
import type { CliContext } from '../../shared/context.ts';
import type { OpenLog } from './several-logs.ts';

export function filesOf(context: CliContext, { client, directory, files }: OpenLog): PublishedLog {
  return client ? logFromBroker(client) : (files ?? logFromDirectory(context, directory!));
}

/** Each archive names its log. Every bundle that is read from it is checked against that log's tree. */
export async function withArchives<T>(
  context: CliContext,
  logs: readonly OpenLog[],
  [directory, ...rest]: readonly string[],
  use: (logs: readonly OpenLog[]) => Promise<T>,
): Promise<T> {
  if (directory === undefined) return await use(logs);
  try {
    const archive = new Archive(new FileStorage(resolve(context.cwd, directory)));
    const origin = await archive.origin();
    const owner = logs.find((one) => one.origin === origin);
    if (origin === undefined) throw new CliError(EXIT.usage, `${directory} is not the archive of a log`);
    if (owner === undefined)
      throw new CliError(
        EXIT.incomplete,
        `${directory} is the archive of ${origin}, whose log was not read`,
        { advice: 'add that log with --also' },
      );
    const end = (await owner.log.page({}, { before: 0, limit: 1 })).prunedBefore;
    const [first = end] = await archive.segments();
    if (first >= end) return await withArchives(context, logs, rest, use);
    const read = async (path: string) => {
      if (path === PRUNED && first === 0) return undefined;
      const index = parseTilePath(path)?.index;
      const name = `${path} of the archive ${directory}`;
      const bytes = await (index === undefined
        ? readIfPresent(archive.storage, archivePath(first, path))
        : archive.readBundle(index));
      if (bytes === undefined) throw new MissingError(`${name} is missing`);
      if (index !== undefined)
        requireBundleOf(
          await requireTile(filesOf(context, owner), { level: 0, index, width: TILE_WIDTH }),
          bytes,
          name,
        );
      return bytes;
    };
    using copy = await openCopy({ read }, end, undefined, (message) => context.warn?.(message));
    const log = await joined(new Search(copy.index, copy.source), owner.log, end);
    const extended = { archivedBefore: end, ...owner, log };
    return await withArchives(context, logs.with(logs.indexOf(owner), extended), rest, use);
  } catch (cause) {
    if (cause instanceof StorageError)
      throw new CliError(EXIT.usage, `cannot use ${cause.message}`, { cause });
    throw toLogReadError(cause, { missingFileHint: 'use a complete copy of the archive' });
  }
}

/** Answers from `old` before the leaf index `end`, and from `live` after it. */
async function joined(old: LogQueries, live: LogQueries, end: number): Promise<LogQueries> {
  const [oldPage, livePage] = [await old.page({}, { limit: 1 }), await live.page({}, { limit: 1 })];
  const [early, late] = [await logStartOf(old, oldPage), await logStartOf(live, livePage)];
  const { prunedBefore } = oldPage;
  const losses = [...(early.losses ?? []), ...(late.losses ?? []).filter(({ leaf }) => leaf >= end)];
  const start = { ...late, ...early, prunedBefore, losses };
  async function query<Answer extends Coverage & { rest: LeafRange | undefined }>(
    { from = 0, before = livePage.logSize }: LeafRange,
    isForward: boolean,
    ask: (log: LogQueries, range: LeafRange) => Promise<Answer>,
  ): Promise<Answer> {
    const isOld = from < before && (isForward ? from < end : before <= end);
    const range = isOld ? { from, before: Math.min(before, end) } : { from: Math.max(from, end), before };
    const answer = await ask(isOld ? old : live, range);
    const rest = isForward
      ? { from: answer.rest?.from ?? range.before, before }
      : { from, before: Math.min(before, answer.rest?.before ?? range.from) };
    // Retention may have pruned more meanwhile, which leaves a gap after the archive's part.
    const coverage = answer.prunedBefore > end ? {} : { prunedBefore, start };
    return {
      ...answer,
      ...coverage,
      logSize: livePage.logSize,
      rest: rest.from < rest.before ? rest : undefined,
    };
  }
  return {
    page: (filter, request = {}) =>
      query(request, request.oldestFirst === true, (log, range) =>
        log.page(filter, { ...request, ...range }),
      ),
    count: (filter, by, whole = {}) => query(whole, false, (log, range) => log.count(filter, by, range)),
  };
}
