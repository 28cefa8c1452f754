/** Detects a deleted, replaced or shared log directory, where writes to open files would still succeed. */

import { parseTreeHead } from '../tlog/checkpoint.ts';
import { TlogError } from '../tlog/hash.ts';
import type { Clock } from '../write/clock.ts';
import type { SegmentWriter } from '../write/segment-writer.ts';
import { readIfPresent, type Storage } from '../write/storage.ts';
import { type Publisher, TREE_HEAD } from './publisher.ts';

interface DirectoryWatchOptions {
  readonly storage: Storage;
  readonly clock: Clock;
  readonly limits: { readonly publishIntervalMs: number };
  readonly publisher: Pick<Publisher, 'treeSize'>;
  readonly writer: Pick<SegmentWriter, 'requireOwnSegments'>;
  readonly onModified: (finding: string) => void;
  readonly onWarning: (message: string, error: unknown) => void;
}

/** Caps the publish interval here: after a deletion, entries acknowledged before the check exist only in memory. */
const LONGEST_INTERVAL_MS = 1000;

export class DirectoryWatch {
  readonly #options: DirectoryWatchOptions;
  #cancelTimer: (() => void) | undefined;
  #isStopped = false;
  #isFailing = false;

  constructor(options: DirectoryWatchOptions) {
    this.#options = options;
  }

  /** Starts periodic checks, which also run while the log is idle. */
  start(): void {
    if (this.#isStopped) return;
    const { clock, limits, onWarning } = this.#options;
    this.#cancelTimer = clock.after(Math.min(limits.publishIntervalMs, LONGEST_INTERVAL_MS), async () => {
      try {
        await this.check();
        this.#isFailing = false;
      } catch (error) {
        if (!this.#isStopped && !this.#isFailing)
          onWarning('the directory of the audit log cannot be read', error);
        this.#isFailing = true;
      }
      this.start();
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
  }

  /** @throws TlogError, after `onModified`, if the directory was modified; StorageError if it cannot be checked */
  async check(): Promise<void> {
    try {
      await this.#options.writer.requireOwnSegments();
      await this.#requirePublished();
    } catch (error) {
      if (error instanceof TlogError && !this.#isStopped) this.#options.onModified(error.message);
      throw error;
    }
  }

  async #requirePublished(): Promise<void> {
    const { storage, publisher } = this.#options;
    // Get the size before reading the file. Concurrent publishing can only make the tree head newer.
    const { treeSize } = publisher;
    if (treeSize === 0) return;
    if ((await storage.identify('tile/entries')) === undefined)
      throw new TlogError('its entries were deleted');
    // A missing tree head loses no data. The next publication writes a new one.
    const bytes = await readIfPresent(storage, TREE_HEAD);
    const found = bytes === undefined ? treeSize : parseTreeHead(Buffer.from(bytes).toString()).treeSize;
    if (found < treeSize)
      throw new TlogError(
        `it was overwritten by an older copy: its directory has ${found} entries, ${treeSize} were published`,
      );
  }
}
