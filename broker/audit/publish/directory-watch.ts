/**
 * Notices that the log's directory is no longer what this broker has made of it: deleted, replaced by a copy, or written by
 * somebody else. No write fails then: a file that is open takes bytes long after its name is gone.
 */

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
  readonly onDisturbed: (finding: string) => void;
  readonly onWarning: (message: string, error: unknown) => void;
}

/** Also where checkpoints are rarer: what is acknowledged until the next look is in memory alone. */
const LONGEST_INTERVAL_MS = 1000;

export class DirectoryWatch {
  readonly #options: DirectoryWatchOptions;
  #callOff: (() => void) | undefined;
  #isStopped = false;
  #isFailing = false;

  constructor(options: DirectoryWatchOptions) {
    this.#options = options;
  }

  /** Looks at intervals from now on, also while the log is idle. */
  start(): void {
    if (this.#isStopped) return;
    const { clock, limits, onWarning } = this.#options;
    this.#callOff = clock.after(Math.min(limits.publishIntervalMs, LONGEST_INTERVAL_MS), async () => {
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
    this.#callOff?.();
  }

  /** @throws TlogError, after `onDisturbed`; StorageError when nothing can be said */
  async check(): Promise<void> {
    try {
      await this.#options.writer.requireOwnSegments();
      await this.#requirePublished();
    } catch (error) {
      if (error instanceof TlogError && !this.#isStopped) this.#options.onDisturbed(error.message);
      throw error;
    }
  }

  async #requirePublished(): Promise<void> {
    const { storage, publisher } = this.#options;
    // Before the file is read: publishing goes on meanwhile, and only makes the tree head newer.
    const { treeSize } = publisher;
    if (treeSize === 0) return;
    if ((await storage.identify('tile/entries')) === undefined)
      throw new TlogError('its entries were deleted');
    // Without a tree head the log is whole, and the next publication writes one.
    const bytes = await readIfPresent(storage, TREE_HEAD);
    const found = bytes === undefined ? treeSize : parseTreeHead(Buffer.from(bytes).toString()).treeSize;
    if (found < treeSize)
      throw new TlogError(
        `an older copy was written over it: its directory has ${found} entries, ${treeSize} were published`,
      );
  }
}
