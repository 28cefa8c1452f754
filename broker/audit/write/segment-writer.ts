/** Writes batches to write-ahead segments with group commit, and starts a new segment after any failure. */

import { afterRunning, runningNow } from '../../../hsm-adapters/processes/pauses.ts';
import { backoffMs } from '../../common/backoff.ts';
import { TlogError } from '../tlog/hash.ts';
import type { Batch } from './batch.ts';
import { type Clock, sleep } from './clock.ts';
import { encodeBatch, SEGMENTS, segmentGeneration, segmentPath } from './segment.ts';
import { type DurableFile, type Storage, StorageError } from './storage.ts';

const RETRY = { firstMs: 50, longestMs: 1000 };
/** More generations than another writer can create unnoticed, since it checks the directory before each new segment. */
const GENERATIONS_AHEAD = 2;

interface SegmentWriterOptions {
  readonly storage: Storage;
  readonly clock: Clock;
  /** Must exceed the generation of every existing segment. */
  readonly firstGeneration: number;
  readonly segmentBytes: number;
  readonly writeTimeoutMs: number;
  /** Returns the entries added since the last call. */
  readonly take: () => Batch | undefined;
  /** Applies backpressure: returns a promise to await before writing, or undefined to proceed. */
  readonly waitForCapacity: () => Promise<void> | undefined;
  /** Rejects if the directory is no longer safe for a new segment. */
  readonly checkDirectory: () => Promise<void>;
  /** Called when these batches and all earlier ones are durable. */
  readonly onDurable: (batches: readonly Batch[]) => void;
  /** Called when a write fails. The writer retries until it succeeds. */
  readonly onFailure: (error: unknown) => void;
  /** Called after `writeTimeoutMs` without progress. The appends waiting for `pending` should be rejected. */
  readonly onStalled: (pending: readonly Batch[]) => void;
  readonly onWarning: (message: string, error: unknown) => void;
}

interface Segment {
  readonly path: string;
  /** One past the leaf index of its last acknowledged entry. */
  readonly endLeaf: number;
}

/**
 * Makes all pending batches durable with one write and one sync (group commit).
 *
 * A segment is never written again after a failed write or sync. The writer copies the unacknowledged entries from
 * memory to a new segment, syncs the file and its directory, and reads it back before acknowledging them.
 * test/fault/audit checks this.
 */
export class SegmentWriter {
  readonly #options: SegmentWriterOptions;
  #generation: number;
  #current: { readonly file: DurableFile; readonly path: string; bytes: number; endLeaf: number } | undefined;
  /** The most recently created segment and its `Storage.identify` value. Undefined once this writer has removed it. */
  #newest: { readonly path: string; readonly identity: string | undefined } | undefined;
  readonly #pending: Batch[] = [];
  #retired: Segment[] = [];
  #isScheduled = false;
  /** True if a buffered entry must be written now. */
  #isDue = false;
  /** The deadline for delayed entries, as a `performance.now()` value. */
  #deadline: { readonly at: number; readonly cancel: () => void } | undefined;
  #running: Promise<void> | undefined;
  #isStopped = false;
  readonly #stopped = Promise.withResolvers<void>();
  #cancelWatchdog: (() => void) | undefined;
  /** When the running write began, as a `runningNow()` value. */
  #writingSince: number | undefined;

  constructor(options: SegmentWriterOptions) {
    this.#options = options;
    this.#generation = options.firstGeneration;
  }

  /** Queues the entries from a previous run's segments. They are rewritten before any new entry is acknowledged. */
  recover(batches: readonly Batch[], segments: readonly Segment[]): void {
    this.#pending.push(...batches);
    this.#retired.push(...segments);
  }

  /** Schedules a write. All entries added in this event loop turn share it. */
  kick(): void {
    this.#isDue = true;
    if (this.#isScheduled || this.#running !== undefined || this.#isStopped) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.#running ??= this.#run();
    });
  }

  /** Like `kick`, for entries that may be delayed. They join the next write, which happens within `milliseconds`. */
  kickWithin(milliseconds: number): void {
    const at = performance.now() + milliseconds;
    if (this.#isDue || this.#isStopped || (this.#deadline !== undefined && this.#deadline.at <= at)) return;
    this.#deadline?.cancel();
    this.#deadline = { at, cancel: this.#options.clock.after(milliseconds, () => this.kick()) };
  }

  /** Stops after the current attempt. Pending batches stay unwritten. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#stopped.resolve();
    this.#deadline?.cancel();
    this.#cancelWatchdog?.();
    // Unresponsive storage must not block shutdown.
    await Promise.race([this.#running, sleep(this.#options.clock, this.#options.writeTimeoutMs)]);
    const { file } = this.#current ?? {};
    this.#current = undefined;
    if (file !== undefined) await this.#release(file);
  }

  /** Batches that were taken but are not yet acknowledged. */
  get pending(): readonly Batch[] {
    return this.#pending;
  }

  /** How long the running write has taken so far, less the pauses of the process, or 0 without one. */
  get writingMs(): number {
    return this.#writingSince === undefined ? 0 : runningNow() - this.#writingSince;
  }

  /** @throws TlogError if another writer has created a segment, or the latest segment was deleted or replaced */
  async requireOwnSegments(): Promise<void> {
    const { storage } = this.#options;
    const newest = this.#newest;
    const identity = newest && (await storage.identify(newest.path));
    const highest = Math.max(...(await storage.list(SEGMENTS)).map((name) => segmentGeneration(name) ?? 0));
    // Another broker process may own the log by now.
    if (this.#isStopped) return;
    if (highest >= this.#generation) {
      // An empty segment of a higher generation halts the other writer too, whose log may lack our entries.
      const sign = storage.create(segmentPath(0, highest + GENERATIONS_AHEAD)).then((file) => file.close());
      await this.#attempt('cannot tell the other writer to stop', sign);
      throw new TlogError('another process writes its directory despite the lock');
    }
    if (newest === this.#newest && identity !== newest?.identity)
      throw new TlogError(
        `its directory was deleted or replaced: ${newest?.path} is ${identity === undefined ? 'gone' : 'another file'}`,
      );
  }

  endSegment(): void {
    if (this.#current !== undefined) this.#current.bytes = Number.POSITIVE_INFINITY;
  }

  /** Removes the old segments whose entries are all published, that is, below `treeSize`. */
  async removePublished(treeSize: number): Promise<void> {
    const removable = this.#retired.filter((segment) => segment.endLeaf <= treeSize);
    if (removable.some(({ path }) => path === this.#newest?.path)) this.#newest = undefined;
    for (const { path } of removable) await this.#options.storage.remove(path);
    this.#retired = this.#retired.filter((segment) => !removable.includes(segment));
  }

  async #run(): Promise<void> {
    let retries = 0;
    while (!this.#isStopped && (this.#isDue || this.#pending.length > 0)) {
      this.#isDue = false;
      this.#deadline?.cancel();
      this.#deadline = undefined;
      const fresh = this.#options.take();
      if (fresh !== undefined) this.#pending.push(fresh);
      if (this.#pending.length === 0) break;
      const batches = [...this.#pending];
      this.#startWatchdog();
      const room = this.#options.waitForCapacity();
      if (room !== undefined) {
        await Promise.race([room, this.#stopped.promise]);
        continue;
      }
      try {
        this.#writingSince = runningNow();
        await this.#write(batches);
        this.#writingSince = undefined;
      } catch (error) {
        this.#writingSince = undefined;
        this.#options.onFailure(error);
        await this.#abandonCurrent();
        await Promise.race([sleep(this.#options.clock, backoffMs(RETRY, retries++)), this.#stopped.promise]);
        continue;
      }
      retries = 0;
      this.#cancelWatchdog?.();
      this.#cancelWatchdog = undefined;
      this.#pending.splice(0, batches.length);
      this.#options.onDurable(batches);
    }
    // No await separates this from the loop condition, so any later kick starts a new run.
    this.#running = undefined;
  }

  async #write(batches: readonly Batch[]): Promise<void> {
    // One batch under one hash is all or nothing after a power loss, even if the disk reorders blocks.
    const bytes = encodeBatch(
      batches[0]!.firstLeaf,
      batches.reduce((sum, { rows }) => sum + rows.length, 0),
      batches.map(({ body }) => body),
    );
    const last = batches.at(-1)!;
    const endLeaf = last.firstLeaf + last.rows.length;
    if (this.#current === undefined || this.#current.bytes > this.#options.segmentBytes) {
      await this.#options.checkDirectory();
      await this.#abandonCurrent();
      await this.#begin(batches[0]!.firstLeaf, bytes, endLeaf);
      return;
    }
    await this.#current.file.append(bytes);
    this.#current.bytes += bytes.length;
    this.#current.endLeaf = endLeaf;
  }

  async #begin(firstLeaf: number, bytes: Buffer, endLeaf: number): Promise<void> {
    const { storage } = this.#options;
    const path = segmentPath(firstLeaf, this.#generation++);
    let file: DurableFile | undefined;
    try {
      file = await storage.createDurable(path);
      const identity = await storage.identify(path);
      await file.append(bytes);
      await storage.syncDirectory(SEGMENTS);
      const read = await storage.read(path);
      if (!bytes.equals(read.subarray(0, bytes.length)))
        throw new Error(`${path} does not read back as it was written`);
      this.#newest = { path, identity };
    } catch (error) {
      if (error instanceof StorageError && error.reason === 'exists') throw error;
      // Deleting the file is safe: nothing in it was acknowledged, and its entries are still in memory.
      if (file !== undefined) await this.#release(file);
      await this.#attempt(`cannot remove ${path}`, storage.remove(path));
      throw error;
    }
    this.#current = { file, path, bytes: bytes.length, endLeaf };
  }

  async #abandonCurrent(): Promise<void> {
    if (this.#current === undefined) return;
    const { file, path, endLeaf } = this.#current;
    this.#current = undefined;
    this.#retired.push({ path, endLeaf });
    await this.#release(file);
  }

  async #release(file: DurableFile): Promise<void> {
    await this.#attempt('cannot close a segment', file.close());
  }

  async #attempt(what: string, work: Promise<void>): Promise<void> {
    try {
      await work;
    } catch (error) {
      this.#options.onWarning(what, error);
    }
  }

  #startWatchdog(): void {
    const { clock, writeTimeoutMs, onStalled } = this.#options;
    this.#cancelWatchdog ??= afterRunning(
      writeTimeoutMs,
      () => onStalled(this.#pending),
      (ms, callback) => clock.after(ms, callback),
    );
  }
}
