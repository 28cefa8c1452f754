/** The `pruned` file says where a log's entries start and summarizes earlier ones (docs/reference/audit-formats.md). */

import { hash } from 'node:crypto';
import { parseCount, TlogError } from './hash.ts';
import { type PublishedLog, requireTile } from './published.ts';
import { splitBundle, TILE_WIDTH } from './tile.ts';

export const PRUNED = 'pruned';
export const PRUNE_OPERATION = 'log.prune';
const HEADER = 'lastmile-pruned-v1';

/** Unauthenticated until `verifyPruneEntry` matches it to an entry that a checkpoint covers. */
export interface Pruned {
  /** Entries before this leaf index are pruned. A multiple of 256. */
  readonly size: number;
  /** Leaf index of the `log.prune` entry that authenticates the file. */
  readonly recordedAt: number;
  /** Hex SHA-256 of the file after its first line. */
  readonly digest: string;
  /** Totals over the pruned entries, as JSON. */
  readonly sums: string;
  /** The permanently retained entries by leaf index, oldest first. */
  readonly entries: ReadonlyMap<number, Uint8Array>;
  readonly bytes: Uint8Array;
}

/** Returns the file's content after its first line. Each entry is one line, since canonical JSON has no line breaks. */
export function prunedBody(sums: string, entries: Iterable<Uint8Array>): Buffer {
  return Buffer.concat([Buffer.from(sums), ...entries].flatMap((line) => [line, Uint8Array.of(10)]));
}

export function formatPruned(size: number, recordedAt: number, body: Uint8Array): Buffer {
  return Buffer.concat([Buffer.from(`${HEADER} ${size} ${recordedAt}\n`), body]);
}

export function parsePruned(bytes: Uint8Array): Pruned {
  const [first = '', sums = '', ...lines] = Buffer.from(bytes).toString().split('\n');
  const malformed = new TlogError(`the file ${PRUNED} is malformed`);
  const [header, ...counts] = first.split(' ');
  if (header !== HEADER || !/^[1-9]\d{0,14} [1-9]\d{0,14}$/.test(counts.join(' ')) || lines.pop() !== '')
    throw malformed;
  const [size, recordedAt] = counts.map(parseCount) as [number, number];
  if (size % TILE_WIDTH !== 0 || recordedAt < size) throw malformed;
  const entries = new Map<number, Uint8Array>();
  let last = -1;
  for (const line of lines) {
    const entry = Buffer.from(line);
    const leaf = Number(fieldsOf(entry).leaf);
    if (!Number.isInteger(leaf) || leaf <= last || leaf >= size) throw malformed;
    entries.set(leaf, entry);
    last = leaf;
  }
  return { size, recordedAt, digest: hash('sha256', bytes.subarray(first.length + 1)), sums, entries, bytes };
}

/** Call this before reading the checkpoint of a growing log. @throws TlogError */
export async function readPruned({ read }: Pick<PublishedLog, 'read'>): Promise<Pruned | undefined> {
  const bytes = await read(PRUNED);
  return bytes && parsePruned(bytes);
}

/** Returns the permanently retained entries of a pruned entry bundle, or undefined if the bundle is not pruned. */
export function retainedEntriesOf(
  pruned: Pruned | undefined,
  index: number,
): (Uint8Array | undefined)[] | undefined {
  if (pruned === undefined || index * TILE_WIDTH >= pruned.size) return undefined;
  return Array.from({ length: TILE_WIDTH }, (_, i) => pruned.entries.get(index * TILE_WIDTH + i));
}

/** Reads the entry at `recordedAt` from the log's files. @throws TlogError */
export async function readPruneEntry({ recordedAt }: Pruned, log: PublishedLog): Promise<Uint8Array> {
  const [index, width] = [Math.floor(recordedAt / TILE_WIDTH), (recordedAt % TILE_WIDTH) + 1];
  return splitBundle(await requireTile(log, { level: 'entries', index, width })).at(-1)!;
}

/** @throws TlogError unless `entry`, read at `recordedAt`, is the log's own `log.prune` for exactly this file */
export function verifyPruneEntry({ size, recordedAt, digest }: Pruned, entry: Uint8Array | undefined): void {
  const { subject, kind, operation, detail } = fieldsOf(entry);
  const isRecord = subject === 'lastmile' && kind === 'log' && operation === PRUNE_OPERATION;
  if (isRecord && detail?.size === size && detail.sha256 === digest) return;
  throw new TlogError(`the file ${PRUNED} is not the one that entry ${recordedAt} records`);
}

type Fields = Record<string, unknown>;

/** Returns no fields for invalid JSON. */
function fieldsOf(entry: Uint8Array | undefined): Fields & { readonly detail?: Fields | null } {
  try {
    return JSON.parse(Buffer.from(entry ?? []).toString()) ?? {};
  } catch (error) {
    if (error instanceof SyntaxError) return {};
    throw error;
  }
}
