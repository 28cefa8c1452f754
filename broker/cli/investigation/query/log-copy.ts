/** Reads, indexes and verifies the directory of a log, without its broker. */

import { resolve } from 'node:path';
import { type OpenCopy, openCopy } from '../../../audit/query/index/copy.ts';
import { parseTreeHead } from '../../../audit/tlog/checkpoint.ts';
import { TlogError } from '../../../audit/tlog/hash.ts';
import { treeRoot } from '../../../audit/tlog/proof.ts';
import { type PublishedLog, requireTile } from '../../../audit/tlog/published.ts';
import { nodesFromTiles, tileWidth } from '../../../audit/tlog/tile.ts';
import { verifyLog } from '../../../audit/tlog/verify/verify-log.ts';
import { unpublishedFiles } from '../../../audit/unpublished.ts';
import { FileStorage } from '../../../audit/write/file-storage.ts';
import { readSegment, SEGMENTS, segmentGeneration } from '../../../audit/write/segment.ts';
import { StorageError } from '../../../audit/write/storage.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { ReadableEntries } from '../../../evidence/query/open-log.ts';
import { logFromDirectory, toLogReadError, withReadProgress } from '../../input/log-entries.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable } from '../../shared/output.ts';

/** Marks a copy that came from a backup, whose broker may have written later entries. */
export const BACKUP_MARKER = 'backup';

/** Like `logFromDirectory`, but includes the entries that the broker acknowledged and had not published yet. */
export async function logWithUnpublished(
  context: CliContext,
  directory: string,
  origin: string,
): Promise<ReadableEntries> {
  const published = logFromDirectory(context, directory);
  try {
    const storage = new FileStorage(resolve(context.cwd, directory));
    const added = await unpublishedFiles(storage, { origin, treeSize: await published.treeSize() });
    const head = added.get('treehead');
    if (head === undefined) return published;
    return {
      ...published,
      read: async (path) => added.get(path) ?? (await published.read(path)),
      treeSize: async () => parseTreeHead(Buffer.from(head).toString()).treeSize,
    };
  } catch (cause) {
    if (cause instanceof StorageError) {
      throw new CliError(EXIT.usage, `cannot use ${cause.message}`, { cause });
    }
    throw toLogReadError(cause, published);
  }
}

/** Returns the base64 root hash of the first `size` entries, according to the tiles. */
export async function rootAt(files: ReadableEntries, size: number): Promise<string> {
  const treeSize = await files.treeSize();
  const nodes = nodesFromTiles((level, index) =>
    requireTile(files, { level, index, width: tileWidth(treeSize, level, index) }),
  );
  return (await treeRoot(size, nodes)).toBase64();
}

/** Implements `NamedLog.verifiedRootAt`. Verifies the copy at the first call. */
export function verifiedRoots(files: ReadableEntries): (size: number) => Promise<string | undefined> {
  let verifying: ReturnType<typeof verifyLog> | undefined;
  return async (size) => {
    verifying ??= verifyLog(files);
    return (await verifying).isSound ? await rootAt(files, size) : undefined;
  };
}

/** Reads the origin, which is the first line of the tree head or checkpoint. */
export function originIn(context: CliContext, directory: string): Promise<string | undefined> {
  return originOfFiles(logFromDirectory(context, directory));
}

export async function originOfFiles({ read }: Pick<ReadableEntries, 'read'>): Promise<string | undefined> {
  const head = (await read('treehead')) ?? (await read('checkpoint'));
  return head && Buffer.from(head).toString().split('\n', 1)[0];
}

/** `omitted` describes the copy's unpublished entries. Without `indexFile`, the index is temporary. */
export async function withIndexedCopy<T>(
  context: CliContext,
  files: ReadableEntries,
  indexFile: string | undefined,
  use: (copy: OpenCopy, omitted: readonly string[]) => Promise<T>,
): Promise<T> {
  const log = withReadProgress(context, files);
  const path = indexFile === undefined ? undefined : resolve(context.cwd, indexFile);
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
      throw new CliError(EXIT.usage, `cannot use ${indexFile} as an index: ${(cause as Error).message}`, {
        advice: 'name a new file; one command at a time can use it',
        cause,
      });
    });
    return await use(copy, omitted);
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
