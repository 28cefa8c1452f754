/** Extends a pruned log with the entries in its archive, without restoring them. */

import { resolve } from 'node:path';
import { requireBundleOf } from '../../../audit/publish/pruned-prefix.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { logStartOf } from '../../../audit/query/log-start.ts';
import type { Coverage, LeafRange, LogQueries } from '../../../audit/query/queries.ts';
import { Archive, archivePath } from '../../../audit/retention/archive.ts';
import { PRUNED } from '../../../audit/tlog/pruned.ts';
import { MissingError, requireTile } from '../../../audit/tlog/published.ts';
import { parseTilePath, TILE_WIDTH } from '../../../audit/tlog/tile.ts';
import { FileStorage } from '../../../audit/write/file-storage.ts';
import { readIfPresent, StorageError } from '../../../audit/write/storage.ts';
import { messageOf } from '../../../base/unknown.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { OpenLog } from '../../../evidence/query/open-log.ts';
import { isDenial } from '../../../evidence/shared/denied-request.ts';
import { toLogReadError } from '../../input/log-entries.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { configuredArchives, findArchive } from './archive-location.ts';

export interface ArchiveFlags extends ConnectionFlags {
  /** Replaces the configured archives. */
  readonly archive?: readonly string[];
  /** Set by a command that cannot use archived entries, or cannot wait for them. */
  readonly skipsArchives?: boolean;
}

type Bounds = Readonly<Record<'from' | 'before', number>>;

/**
 * Adds the archives of `--archive`, or else the configured ones. Every bundle that is read from an archive is checked
 * against its log's tree. If a configured archive cannot be opened, its log keeps the gap that pruning left.
 */
export async function withArchives<T>(
  context: CliContext,
  logs: readonly OpenLog[],
  flags: ArchiveFlags,
  use: (logs: readonly OpenLog[]) => Promise<T>,
): Promise<T> {
  if (flags.skipsArchives) return await use(logs);
  const { archive: given = [] } = flags;
  const configured = given.length > 0 ? [] : configuredArchives(context, flags);
  if (given.length === 0 && configured.length === 0) return await use(logs);
  using opened = new DisposableStack();
  try {
    const named = await namedArchives(context, logs, given);
    const extended: OpenLog[] = [];
    for (const source of logs) {
      const directory = named.get(source.origin);
      if (directory === undefined) extended.push(await withConfigured(context, source, configured, opened));
      else extended.push(await withArchive(context, source, directory, opened));
    }
    return await use(extended);
  } catch (cause) {
    throw toLogReadError(cause, { missingFileHint: 'use a complete copy of the archive' });
  }
}

/** Returns the directories by the origin of their logs. */
async function namedArchives(
  context: CliContext,
  logs: readonly OpenLog[],
  directories: readonly string[],
): Promise<ReadonlyMap<string, string>> {
  const named = new Map<string, string>();
  for (const directory of directories) {
    const origin = await archiveIn(context, directory).origin().catch(asMissing);
    if (origin === undefined) throw new CliError(EXIT.usage, `${directory} is not the archive of a log`);
    if (!logs.some((one) => one.origin === origin)) {
      const message = `${directory} is the archive of ${origin}, whose log was not read`;
      throw new CliError(EXIT.incomplete, message, { advice: 'add that log with --also' });
    }
    named.set(origin, directory);
  }
  return named;
}

/** The archive has every entry, so a role with a scope does not use it. */
async function withConfigured(
  context: CliContext,
  source: OpenLog,
  directories: readonly string[],
  opened: DisposableStack,
): Promise<OpenLog> {
  if (directories.length === 0) return source;
  try {
    const page = await source.log.page({}, { before: 0, limit: 1 });
    if (page.prunedBefore === 0 || page.scoped) return source;
    const { directory, problems } = await findArchive(directories, page.origin ?? source.log.origin ?? '');
    for (const problem of problems) context.warn?.(problem);
    return directory === undefined ? source : await withArchive(context, source, directory, opened);
  } catch (error) {
    if (!(error instanceof MissingError) && !isDenial(error)) throw error;
    context.warn?.(`the archive was not read: ${messageOf(error)}`);
    return source;
  }
}

async function withArchive(
  context: CliContext,
  source: OpenLog,
  directory: string,
  opened: DisposableStack,
): Promise<OpenLog> {
  const archive = archiveIn(context, directory);
  const end = (await source.log.page({}, { before: 0, limit: 1 })).prunedBefore;
  const [first = end] = await archive.segments().catch(asMissing);
  if (first >= end) return source;
  const read = async (path: string) => {
    if (path === PRUNED && first === 0) return undefined;
    const index = parseTilePath(path)?.index;
    const name = `${path} of the archive ${directory}`;
    const reading =
      index === undefined
        ? readIfPresent(archive.storage, archivePath(first, path))
        : archive.readBundle(index);
    const bytes = await reading.catch(asMissing);
    if (bytes === undefined) throw new MissingError(`${name} is missing`);
    if (index === undefined) return bytes;
    const hashes = await requireTile(source.files, { level: 0, index, width: TILE_WIDTH });
    requireBundleOf(hashes, bytes, name);
    return bytes;
  };
  // Loaded here, because most queries read no archive.
  const { openCopy } = await import('../../../audit/query/index/copy.ts');
  const { Search } = await import('../../../audit/query/index/search.ts');
  const copy = opened.use(await openCopy({ read }, end, undefined, (message) => context.warn?.(message)));
  const log = await joined(new Search(copy.index, copy.source), source.log, end);
  return { ...source, archivedBefore: end, log };
}

function archiveIn(context: CliContext, directory: string): Archive {
  return new Archive(new FileStorage(resolve(context.cwd, directory)));
}

/** A file that cannot be read leaves a gap, and is no sign of tampering. */
function asMissing(error: unknown): never {
  if (error instanceof StorageError) throw new MissingError(`cannot read the archive: ${error.message}`);
  throw error;
}

/** Answers from `old` before the leaf index `end`, and from `live` after it. */
async function joined(old: LogQueries, live: LogQueries, end: number): Promise<LogQueries> {
  const oldPage = await old.page({}, { limit: 1 });
  const livePage = await live.page({}, { limit: 1 });
  const late = await logStartOf(live, livePage);
  // Retention keeps the entry of every loss, so the archive is searched only to date one more exactly.
  const hasOldLoss = late.losses?.some(({ leaf }) => leaf < end);
  const early = await logStartOf(old, oldPage, hasOldLoss ? undefined : []);
  const { prunedBefore } = oldPage;
  const losses = [...(early.losses ?? []), ...(late.losses ?? []).filter(({ leaf }) => leaf >= end)];
  const start = { ...late, ...early, prunedBefore, losses, acceptedGaps: late.acceptedGaps ?? [] };
  const { entries: _entries, total: _total, isTotalExact: _isExact, rest: _rest, ...ofLive } = livePage;
  // Retention may have pruned more meanwhile, which leaves a gap after the archive's part.
  const coverageOf = (answer: Coverage) => (answer.prunedBefore > end ? {} : { prunedBefore, start });
  /** True if pruning removed no match, which saves reading the whole archive. */
  const isRetained = ({ since = '', kind }: Filter): boolean =>
    kind === 'software-generation' || (Boolean(late.retainedSince) && since > (late.retainedSince ?? ''));
  let { logSize } = livePage;
  async function query<Answer extends Coverage & { rest: LeafRange | undefined }>(
    filter: Filter,
    asked: LeafRange,
    isForward: boolean,
    ask: (log: LogQueries, range: LeafRange) => Promise<Answer>,
  ): Promise<Answer> {
    // The command itself may have caused entries since it opened the log, such as a finding.
    if (!asked.before) ({ logSize } = await live.page({}, { before: 0, limit: 1 }));
    const { from = 0, before = logSize } = asked;
    if (isRetained(filter)) {
      const answer = await ask(live, { from, before });
      return { ...answer, ...coverageOf(answer), logSize };
    }
    const isOld = from < before && (isForward ? from < end : before <= end);
    const range = isOld ? { from, before: Math.min(before, end) } : { from: Math.max(from, end), before };
    const answer = await ask(isOld ? old : live, range);
    const rest = remainderOf({ from, before }, range, answer.rest, isForward);
    return {
      ...(isOld && ofLive),
      ...answer,
      ...coverageOf(answer),
      logSize,
      rest,
    };
  }
  return {
    origin: live.origin,
    async page(filter, request = {}) {
      const page = await query(filter, request, request.oldestFirst === true, (log, range) =>
        log.page(filter, { ...request, ...range }),
      );
      // Each part counts only its own matches.
      return { ...page, isTotalExact: page.isTotalExact && (page.rest === undefined || isRetained(filter)) };
    },
    count: (filter, by, whole = {}) =>
      query(filter, whole, false, (log, range) => log.count(filter, by, range)),
  };
}

/** Returns what is left of `whole` after a query of its part `asked`, which itself left `unread`. */
function remainderOf(
  whole: Bounds,
  asked: Bounds,
  unread: LeafRange | undefined,
  isForward: boolean,
): Bounds | undefined {
  const rest = isForward
    ? { from: unread?.from ?? asked.before, before: whole.before }
    : { from: whole.from, before: Math.min(whole.before, unread?.before ?? asked.from) };
  return rest.from < rest.before ? rest : undefined;
}
