/** Reads the surviving entries of the log that a restore replaces: from its directory, then from a sink's export. */

import { canonicalize } from '../../audit/entry/canonical.ts';
import type { EntryValue } from '../../audit/entry/entry.ts';
import { type Entry, parseEntry } from '../../audit/entry/entry-format.ts';
import { TREE_HEAD } from '../../audit/publish/publisher.ts';
import type { Recovered } from '../../audit/recovery.ts';
import { leafHash, TlogError } from '../../audit/tlog/hash.ts';
import { requireTile } from '../../audit/tlog/published.ts';
import { splitBundle, TILE_WIDTH, tileWidth } from '../../audit/tlog/tile.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { SEGMENTS } from '../../audit/write/segment.ts';
import { filesIn, type Storage, StorageError } from '../../audit/write/storage.ts';
import { isRecord } from '../../base/unknown.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { readLines } from '../../common/text/read-lines.ts';

export interface OldEntry {
  readonly leafIndex: number;
  readonly entry: Entry;
  readonly bytes: Uint8Array;
}

export interface OldLog {
  readonly origin: string;
  /** Already verified, and used read-only. */
  readonly storage: Storage;
  readonly recovered: Recovered;
  /** Path of a sink's JSON lines, in the format `jsonl` or `ocsf`. */
  readonly lines: string | undefined;
}

/** Exposes only the part of a log that its checkpoint covers. Anyone with write access could have added to the rest. */
export class CheckpointedStorage extends FileStorage {
  override async read(path: string): Promise<Uint8Array> {
    if (path === TREE_HEAD) throw new StorageError('not-found', `${path} is not signed`);
    return await super.read(path);
  }

  override async list(path: string): Promise<string[]> {
    return path === SEGMENTS ? [] : await super.list(path);
  }
}

/** Yields entries in order, without duplicates but with any gaps. @throws CliError if the export is of another log */
export async function* oldEntries(log: OldLog): AsyncGenerator<OldEntry> {
  for await (const bytes of entriesInDirectory(log)) {
    const entry = parseEntry(bytes);
    yield { leafIndex: entry.leaf, entry, bytes };
  }
  const { lastEntry } = log.recovered;
  if (log.lines !== undefined && lastEntry !== undefined)
    yield* entriesInLines(log.lines, log.origin, lastEntry);
}

async function* entriesInDirectory({ storage, recovered }: OldLog): AsyncGenerator<Uint8Array> {
  const { edge, pruned } = recovered.published;
  yield* pruned?.entries.values() ?? [];
  for (let index = (pruned?.size ?? 0) / TILE_WIDTH; index * TILE_WIDTH < edge.size; index++)
    yield* splitBundle(
      await requireTile(filesIn(storage), { level: 'entries', index, width: tileWidth(edge.size, 0, index) }),
    );
  for (const { body } of recovered.batches) yield* splitBundle(body);
}

const MAX_LINE_LENGTH = 16 << 20;

/** Sinks deliver in order and at least once. A crash can leave a partial line before the complete entry. */
async function* entriesInLines(file: string, origin: string, after: Uint8Array): AsyncGenerator<OldEntry> {
  const refused = (what: string): CliError =>
    new CliError(EXIT.usage, `${file} ${what}`, {
      advice: `pass the JSON lines that a sink received from ${origin}, oldest first and in UTF-8, or omit --entries`,
    });
  const end = parseEntry(after).leaf;
  const skipped: [number, number][] = [];
  let next = end + 1;
  let number = 0;
  let isOfLog = false;
  for await (const line of readLines(file, MAX_LINE_LENGTH)) {
    number++;
    const sent = parseSinkLine(line);
    if (sent?.origin !== origin) continue;
    isOfLog = true;
    const found = entryOf(sent);
    if (found === undefined) throw refused(`has no entry with its leaf hash in line ${number}`);
    const { leafIndex, bytes } = found;
    if (leafIndex === end && Buffer.compare(bytes, after) !== 0)
      throw refused(`is from a different history: its entry ${end} differs from the backup's`);
    if (skipped.some(([from, to]) => from <= leafIndex && leafIndex < to))
      throw refused(`has entry ${leafIndex} after later ones, in line ${number}`);
    if (leafIndex < next) continue;
    if (leafIndex > next) skipped.push([next, leafIndex]);
    next = leafIndex + 1;
    yield found;
  }
  if (!isOfLog) throw refused(`has no entry of ${origin}`);
}

interface SinkLine {
  readonly origin?: unknown;
  readonly leafHash?: unknown;
  readonly entry?: Parameters<typeof canonicalize>[0];
}

function parseSinkLine(line: string): SinkLine | undefined {
  const sent = parseObject(line);
  const { metadata, raw_data: text } = sent ?? {};
  if (!isRecord(metadata) || typeof text !== 'string') return sent;
  // An OCSF event has the entry's text in `raw_data`.
  const { log_name: origin, uid }: Readonly<Record<string, unknown>> = metadata;
  return { origin, leafHash: uid, entry: parseObject(text) ?? {} };
}

function parseObject(text: string): { readonly [name: string]: EntryValue } | undefined {
  try {
    return Object(JSON.parse(text));
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

function entryOf(sent: SinkLine): OldEntry | undefined {
  try {
    const bytes = Buffer.from(canonicalize(sent.entry ?? {}));
    if (leafHash(bytes).toString('base64url') !== sent.leafHash) return undefined;
    const entry = parseEntry(bytes);
    return { leafIndex: entry.leaf, entry, bytes };
  } catch (error) {
    // TypeError means that the JSON has no canonical form.
    if (error instanceof TlogError || error instanceof TypeError) return undefined;
    throw error;
  }
}
