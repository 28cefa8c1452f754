/** Manages the archive, which holds pruned entries in sealed segments (docs/reference/audit-formats.md). */

import { SerialWork } from '../../base/serial-work.ts';
import { bundlePath } from '../publish/pruned-prefix.ts';
import { TlogError } from '../tlog/hash.ts';
import { TILE_WIDTH } from '../tlog/tile.ts';
import { AtomicFileWriter, type Compression, INCOMING, removeIncoming } from '../write/atomic-files.ts';
import { readIfPresent, type Storage } from '../write/storage.ts';

const ORIGIN = 'origin';
const SEAL = /^lastmile-archive-v1\nentries (\d{1,15}) (\d{1,15})\ntimes ([\d:.TZ-]{24}) ([\d:.TZ-]{24})\n$/;

/** Marks a segment as complete. A seal is not trusted: every read verifies the entries against the log's tree. */
export interface Seal {
  /** The segment covers the leaf indexes [`first`, `end`). */
  readonly first: number;
  readonly end: number;
  /** The earliest and the latest time of its entries, RFC 3339. */
  readonly from: string;
  readonly to: string;
}

export function archivePath(first: number, path: string): string {
  return `${String(first).padStart(16, '0')}/${path}`;
}

/** Methods throw StorageError. */
export class Archive {
  readonly storage: Storage;
  #files: AtomicFileWriter | undefined;
  readonly #reading = new SerialWork();
  #lastSegment = 0;

  constructor(storage: Storage) {
    this.storage = storage;
  }

  /** Returns the origin of the log that owns this archive, or undefined if it is unclaimed. */
  async origin(): Promise<string | undefined> {
    const bytes = await readIfPresent(this.storage, ORIGIN);
    return bytes && Buffer.from(bytes).toString().trimEnd();
  }

  /** Returns the first leaf index of each segment, in ascending order. */
  async segments(): Promise<number[]> {
    return (await this.storage.list('.'))
      .filter((name) => /^\d{16}$/.test(name))
      .sort()
      .map(Number);
  }

  /** Returns undefined if the segment is incomplete. @throws TlogError */
  async seal(first: number): Promise<Seal | undefined> {
    const path = archivePath(first, 'seal');
    const bytes = await readIfPresent(this.storage, path);
    if (bytes === undefined) return undefined;
    const [, said, end, from = '', to = ''] = SEAL.exec(Buffer.from(bytes).toString()) ?? [];
    if (Number(said) !== first || first % TILE_WIDTH !== 0 || Number(end) % TILE_WIDTH !== 0)
      throw new TlogError(`${path} of the archive is malformed`);
    return { first, end: Number(end), from, to };
  }

  /** Serialized, so that a hung network mount cannot occupy all the I/O threads that the log needs. */
  readBundle(index: number): Promise<Uint8Array | undefined> {
    const read = () => readIfPresent(this.storage, archivePath(this.#lastSegment, bundlePath(index)));
    return this.#reading.enqueue(async () => {
      const near = await read();
      if (near !== undefined) return near;
      this.#lastSegment = (await this.segments()).findLast((first) => first <= index * TILE_WIDTH) ?? 0;
      return await read();
    });
  }

  /** Call before each round of writes. Throws if the directory belongs to another log or cannot hold an archive. */
  async claim(origin: string, requireRunning: () => void, compression?: Compression): Promise<void> {
    // Never create the directory. If its volume is not mounted, the archive would fill the underlying disk.
    if ((await this.storage.identify('.')) === undefined)
      throw new Error('the directory of the archive does not exist');
    if ((await this.storage.identify('tile')) !== undefined)
      throw new Error('the archive is the directory of a log');
    const owner = (await this.origin()) ?? origin;
    if (owner !== origin) throw new Error(`the archive belongs to ${owner}: each log needs its own`);
    await this.storage.makeDirectory(INCOMING);
    await removeIncoming(this.storage);
    this.#files = new AtomicFileWriter(this.storage, requireRunning);
    this.#files.compression = compression;
    await this.put(ORIGIN, Buffer.from(`${origin}\n`));
  }

  /** Never overwrites different content, which after a log rollback is the only copy of the lost entries. */
  async putOnce(path: string, bytes: Uint8Array): Promise<void> {
    const found = await readIfPresent(this.storage, path);
    if (found !== undefined && Buffer.compare(found, bytes) !== 0)
      throw new Error(`${path} of the archive differs from the log's: move it aside, and keep it`);
    await this.put(path, bytes);
  }

  /** Writes the file durably and verifies it by reading it back. */
  async put(path: string, bytes: Uint8Array): Promise<void> {
    await this.#files!.write([{ path, bytes }]);
    const found = await readIfPresent(this.storage, path);
    if (found === undefined || Buffer.compare(found, bytes) !== 0)
      throw new Error(`${path} of the archive does not read back as it was written`);
  }

  putSeal({ first, end, from, to }: Seal): Promise<void> {
    return this.put(
      archivePath(first, 'seal'),
      Buffer.from(`lastmile-archive-v1\nentries ${first} ${end}\ntimes ${from} ${to}\n`),
    );
  }
}
