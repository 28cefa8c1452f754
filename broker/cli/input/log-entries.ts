/** Reads published audit entries through a broker or from a directory. */

import { readdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { parseTreeHead } from '../../audit/tlog/checkpoint.ts';
import { TlogError } from '../../audit/tlog/hash.ts';
import { parseNote } from '../../audit/tlog/note.ts';
import { readPruned } from '../../audit/tlog/pruned.ts';
import {
  MissingError,
  type PublishedLog,
  type ReadPublished,
  requireTile,
  UnreadableError,
} from '../../audit/tlog/published.ts';
import { splitBundle, TILE_WIDTH } from '../../audit/tlog/tile.ts';
import { readDecompressed } from '../../audit/write/compressed-bundle.ts';
import { readLogFile } from '../../audit/write/file-storage.ts';
import { InputFileError } from '../../base/decode.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { isFileMissing } from '../../common/fs/replace-file.ts';
import type { ReadableEntries } from '../../evidence/query/open-log.ts';
import type { CliContext } from '../shared/context.ts';
import { positionText } from '../shared/progress.ts';
import { isLogKeyFailure } from './verifier-key.ts';

export const UNREADABLE_HINT =
  'keep the unreadable file, and restore it from a backup or another copy of the log';

const ABSENT: ReadonlySet<string> = new Set(['REQUEST_INVALID', 'AUDIT_INCONSISTENT']);

/** A file counts as absent if the broker never had it (`REQUEST_INVALID`) or has lost it (`AUDIT_INCONSISTENT`). */
export function logFromBroker(client: ControlClient): ReadableEntries {
  return {
    read: async (path) => {
      try {
        return await readInPieces(client, path);
      } catch (error) {
        if (!(error instanceof LastmileError && ABSENT.has(error.reason))) throw error;
        const { unreadable } = error.metadata;
        if (unreadable !== undefined) throw new UnreadableError(unreadable);
        return undefined;
      }
    },
    missingFileHint:
      'the broker has lost files that it published: preserve all files, and call the security team',
    // Request a fresh checkpoint, which makes the broker publish all entries so far.
    treeSize: async () => {
      try {
        return sizeOf((await client.audit('GetCheckpoint', { fresh: true })).checkpoint);
      } catch (error) {
        // The broker publishes the entries even if the log's key cannot sign, so fall back to the tree head.
        if (!isLogKeyFailure(error)) throw error;
        const { content } = await client.audit('ReadTile', { path: 'treehead' });
        return parseTreeHead(Buffer.from(content).toString()).treeSize;
      }
    },
  };
}

const PIECE_BYTES = 2 * 1024 * 1024;
const MAX_FILE_BYTES = 128 * PIECE_BYTES;

async function readInPieces(client: ControlClient, path: string): Promise<Uint8Array> {
  const pieces: Uint8Array[] = [];
  for (let offset = 0; offset < MAX_FILE_BYTES; offset += PIECE_BYTES) {
    const { content, remaining } = await client.audit('ReadTile', { path, offset, maxBytes: PIECE_BYTES });
    if (offset === 0 && remaining === 0) return content;
    pieces.push(content);
    if (remaining === 0) return Buffer.concat(pieces);
  }
  throw new CliError(EXIT.failed, `the broker sends more than ${MAX_FILE_BYTES} bytes as ${path}`);
}

/** Reads the log from a copy or from a broker's directory, without verifying it. `audit verify` does that. */
export function logFromDirectory(context: CliContext, directory: string): ReadableEntries {
  const root = resolve(context.cwd, directory);
  const unlessAbsent = async <T>(path: string, reading: Promise<T>): Promise<T | undefined> => {
    try {
      return await reading;
    } catch (cause) {
      if (isFileMissing(cause)) return undefined;
      if (cause instanceof InputFileError) throw cause;
      const { code } = cause as NodeJS.ErrnoException;
      throw new CliError(EXIT.usage, `cannot read ${join(directory, path)}: ${code}`, { cause });
    }
  };
  const readStored: ReadPublished = (path) => unlessAbsent(path, readLogFile(join(root, path), path));
  const read: ReadPublished = (path) => readDecompressed(readStored, path);
  return {
    read,
    missingFileHint:
      "copy checkpoint and treehead first and tile/ after them, then try again; if the broker's own log lacks it too, preserve all files and call the security team",
    list: async (path) => (await unlessAbsent(path, readdir(join(root, path)))) ?? [],
    treeSize: async () => {
      const head = await read('treehead');
      if (head !== undefined) return parseTreeHead(Buffer.from(head).toString()).treeSize;
      const checkpoint = await read('checkpoint');
      if (checkpoint === undefined)
        throw new CliError(EXIT.usage, `${directory} is not the directory of a log`);
      return sizeOf(Buffer.from(checkpoint).toString());
    },
  };
}

/** Reports the position of each entry bundle that is read from `log` as the command's progress. */
export function withReadProgress({ onProgress }: CliContext, log: ReadableEntries): ReadableEntries {
  let size = 0;
  return {
    ...log,
    treeSize: async () => (size = await log.treeSize()),
    async read(path) {
      const index = /^tile\/entries\/([x\d/]+)/.exec(path)?.[1]?.replace(/\D/g, '');
      if (index !== undefined) onProgress?.(positionText(Number(index) * TILE_WIDTH, size));
      const bytes = await log.read(path);
      size = Math.max(size, claimedSize(path, bytes));
      return bytes;
    },
  };
}

/** Returns the size that a tree head or a checkpoint claims, unverified, and 0 for any other file. */
export function claimedSize(path: string, bytes: Uint8Array | undefined): number {
  if (bytes === undefined || (path !== 'treehead' && path !== 'checkpoint')) return 0;
  return Number(Buffer.from(bytes).toString().split('\n', 2)[1]) || 0;
}

function sizeOf(checkpoint: string): number {
  return parseTreeHead(parseNote(checkpoint).text).treeSize;
}

const PREFETCH_BUNDLES = 4;

/**
 * Yields published entries from `since` (RFC 3339, UTC), oldest first, holding only a few bundles in memory.
 * A binary search finds the start, so a clock that stepped back can hide entries. No older entry is yielded.
 */
export async function* entriesSince(log: ReadableEntries, since: string): AsyncGenerator<unknown> {
  try {
    yield* readSince(log, since);
  } catch (error) {
    throw toLogReadError(error, log);
  }
}

/** Converts an error for missing or invalid log data to a `CliError`. Returns other errors unchanged. */
export function toLogReadError(error: unknown, log: Pick<ReadableEntries, 'missingFileHint'>): unknown {
  if (error instanceof MissingError)
    return new CliError(EXIT.incomplete, `the log: ${error.message}`, {
      advice: error instanceof UnreadableError ? UNREADABLE_HINT : log.missingFileHint,
      cause: error,
    });
  return error instanceof TlogError
    ? new CliError(EXIT.unverified, `the log: ${error.message}`, { cause: error })
    : error;
}

async function* readSince(log: ReadableEntries, since: string): AsyncGenerator<unknown> {
  const { treeSize, last } = await newest(log);
  if (treeSize === 0) return;
  const bundles = Math.ceil(treeSize / TILE_WIDTH);
  const bundle = (index: number): Promise<readonly unknown[]> =>
    index === bundles - 1 ? Promise.resolve(last) : readBundle(log, index, TILE_WIDTH);
  const reading: Promise<readonly unknown[]>[] = [];
  const oldest = ((await readPruned(log))?.size ?? 0) / TILE_WIDTH;
  const begins = oldest === 0 ? '' : timeOf((await bundle(oldest))[0]);
  if (since < begins) {
    throw new CliError(EXIT.incomplete, `entries before ${begins} are pruned`, {
      advice: `give a later --since, such as --since ${begins}, or restore them into a copy of the log`,
    });
  }
  let next = await firstBundle(bundle, oldest, bundles, since);
  try {
    while (next < bundles || reading.length > 0) {
      while (next < bundles && reading.length < PREFETCH_BUNDLES) reading.push(bundle(next++));
      for (const entry of await reading.shift()!) if (timeOf(entry) >= since) yield entry;
    }
  } finally {
    // Suppress prefetch failures if the caller stops early.
    await Promise.allSettled(reading);
  }
}

/** Reads the partial last bundle right after the tree size, because a broker may serve it from memory. */
async function newest(
  log: ReadableEntries,
): Promise<{ readonly treeSize: number; readonly last: readonly unknown[] }> {
  const treeSize = await log.treeSize();
  if (treeSize === 0) return { treeSize, last: [] };
  const index = Math.ceil(treeSize / TILE_WIDTH) - 1;
  return { treeSize, last: await readBundle(log, index, treeSize - index * TILE_WIDTH) };
}

async function firstBundle(
  bundle: (index: number) => Promise<readonly unknown[]>,
  oldest: number,
  bundles: number,
  since: string,
): Promise<number> {
  // Find the last bundle whose first entry is older than `since`. The wanted entries start in it or after it.
  let low = oldest;
  let high = bundles;
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2);
    const [first] = await bundle(middle);
    if (timeOf(first) < since) low = middle;
    else high = middle;
  }
  return low;
}

async function readBundle(log: PublishedLog, index: number, width: number): Promise<readonly unknown[]> {
  return splitBundle(await requireTile(log, { level: 'entries', index, width })).map((bytes, i) => {
    try {
      return JSON.parse(Buffer.from(bytes).toString()) as unknown;
    } catch (cause) {
      throw new CliError(EXIT.unverified, `entry ${index * TILE_WIDTH + i} is not JSON`, { cause });
    }
  });
}

function timeOf(entry: unknown): string {
  const time = (entry as { time?: unknown } | null)?.time;
  return typeof time === 'string' ? time : '';
}
