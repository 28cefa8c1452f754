/** One sink's on-disk queue: a file for each batch of entries, and one for the delivered position. */

import { constants, mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { SerialWork } from '../../../../base/serial-work.ts';
import type { EntryMark, QueueState } from '../../sink-protocol.ts';

/** A batch's file name consists of these four fields, in this order. */
interface Batch {
  readonly number: number;
  readonly firstLeaf: number;
  readonly bytes: number;
  readonly checksum: number;
}

/** The last delivered batch and its last entry. */
interface Position {
  readonly number: number;
  readonly last?: EntryMark | undefined;
}

const BATCH_FILE = /^(\d+)-(\d+)-(\d+)-(\d+)\.jsonl$/;
const POSITION_FILE = 'position.json';
/** Keeps many small batches for an unreachable sink from exhausting the inodes. */
const MAX_BATCHES = 4_096;

/**
 * The audit log retains every entry until it is delivered, so all damage has the same recovery: the queue discards its
 * pending batches and resets `last` to the delivered position, and the broker resends the rest.
 */
export class BatchQueue {
  readonly #directory: string;
  readonly #maxBytes: number;
  #batches: Batch[] = [];
  #position: Position = { number: 0 };
  #last: EntryMark | undefined;
  #isLoaded = false;
  readonly #operations = new SerialWork();

  constructor(directory: string, maxBytes: number) {
    this.#directory = directory;
    this.#maxBytes = maxBytes;
  }

  /** Appends a batch; see `SinkPut`. The queue may exceed its size limit by one batch. @throws the system error */
  put(after: string | undefined, body: Buffer): Promise<Omit<QueueState, 'failure'>> {
    return this.#serialized(async () => {
      if (body.length === 0 || after !== this.#last?.salt || this.#state().isFull) return this.#state();
      const batch = {
        number: this.#position.number + this.#batches.length + 1,
        firstLeaf: markAt(body, 0).leaf,
        bytes: body.length,
        checksum: crc32(body),
      };
      await this.#write(fileOf(batch), body);
      this.#batches.push(batch);
      this.#last = lastMark(body);
      return this.#state();
    });
  }

  /** Returns the oldest batches, up to `maxBytes` but at least one, and the position after them. */
  peek(maxBytes: number): Promise<{ entries: string[]; position: Position } | undefined> {
    return this.#serialized(async () => {
      const bodies: Buffer[] = [];
      let bytes = 0;
      for (const batch of this.#batches) {
        bytes += batch.bytes;
        if (bytes > maxBytes && bodies.length > 0) break;
        const body = await this.#read(batch);
        if (body === undefined) return void (await this.#discardPending());
        bodies.push(body);
      }
      if (bodies.length === 0) return undefined;
      return {
        entries: bodies.flatMap((body) => body.toString('utf8', 0, body.length - 1).split('\n')),
        position: { number: this.#position.number + bodies.length, last: lastMark(bodies.at(-1)!) },
      };
    });
  }

  delivered(position: Position): Promise<void> {
    return this.#serialized(async () => {
      const done = this.#batches.splice(0, position.number - this.#position.number);
      // Update memory first and always delete the files, which frees space if the disk is full.
      this.#position = position;
      try {
        await this.#write(POSITION_FILE, JSON.stringify(position));
      } finally {
        await this.#remove(done);
      }
    });
  }

  /** Discards pending batches and keeps the position. */
  clear(): Promise<void> {
    return this.#serialized(() => this.#discardPending());
  }

  #state(): Omit<QueueState, 'failure'> {
    const leaves = this.#batches.map(({ firstLeaf }) => firstLeaf);
    const bytes = this.#batches.reduce((sum, batch) => sum + batch.bytes, 0);
    return {
      last: this.#last,
      firstLeaf: leaves.length === 0 ? undefined : Math.min(...leaves),
      bytes,
      isFull: bytes >= this.#maxBytes || leaves.length >= MAX_BATCHES,
    };
  }

  #serialized<T>(work: () => Promise<T>): Promise<T> {
    return this.#operations.enqueue(async () => {
      if (!this.#isLoaded) await this.#load();
      return await work();
    });
  }

  async #load(): Promise<void> {
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    this.#position = readPosition(await this.#content(POSITION_FILE));
    const next = this.#position.number + 1;
    const found = (await readdir(this.#directory)).flatMap(batchOf).sort((a, b) => a.number - b.number);
    await this.#remove(found.filter(({ number }) => number < next));
    this.#batches = found.filter(({ number }) => number >= next);
    const newest = this.#batches.at(-1);
    const body = newest && (await this.#read(newest));
    if (body !== undefined && this.#batches.every(({ number }, i) => number === next + i))
      this.#last = lastMark(body);
    else await this.#discardPending();
    this.#isLoaded = true;
  }

  async #discardPending(): Promise<void> {
    await this.#remove(this.#batches);
    this.#batches = [];
    this.#last = this.#position.last;
  }

  async #remove(batches: readonly Batch[]): Promise<void> {
    for (const batch of batches) await rm(join(this.#directory, fileOf(batch)), { force: true });
  }

  /** Returns undefined if the batch is missing or corrupt. */
  async #read(batch: Batch): Promise<Buffer | undefined> {
    const body = await this.#content(fileOf(batch));
    return body !== undefined && crc32(body) === batch.checksum ? body : undefined;
  }

  async #content(file: string): Promise<Buffer | undefined> {
    try {
      return await readFile(join(this.#directory, file));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
      throw error;
    }
  }

  /** The permission model forbids fsync, hence O_DSYNC. A lost rename may duplicate entries but loses none. */
  async #write(file: string, content: Buffer | string): Promise<void> {
    const { O_WRONLY, O_CREAT, O_TRUNC, O_DSYNC } = constants;
    const incoming = join(this.#directory, 'incoming');
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    await writeFile(incoming, content, { flag: O_WRONLY | O_CREAT | O_TRUNC | O_DSYNC, mode: 0o600 });
    await rename(incoming, join(this.#directory, file));
  }
}

function fileOf({ number, firstLeaf, bytes, checksum }: Batch): string {
  return `${number}-${firstLeaf}-${bytes}-${checksum}.jsonl`;
}

function batchOf(file: string): Batch[] {
  const [, number, firstLeaf = 0, bytes = 0, checksum = 0] = BATCH_FILE.exec(file)?.map(Number) ?? [];
  return number === undefined ? [] : [{ number, firstLeaf, bytes, checksum }];
}

function markAt(body: Buffer, start: number): EntryMark {
  const { leaf, salt, time } = JSON.parse(
    body.toString('utf8', start, body.indexOf('\n', start)),
  ) as EntryMark;
  return { leaf, salt, time };
}

function lastMark(body: Buffer): EntryMark {
  return markAt(body, body.lastIndexOf('\n', -2) + 1);
}

/** If the position is unreadable, nothing counts as delivered. */
function readPosition(content: Buffer | undefined): Position {
  try {
    const position = JSON.parse(content?.toString('utf8') ?? 'null') as Position | null;
    if (position !== null && Number.isSafeInteger(position.number)) return position;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  return { number: 0 };
}
