/** Implements a synchronously written file that preallocates its space with zeros. */

import { type Handle, withStorageErrors, writeAllBytes } from './file-handle.ts';
import { type DurableFile, StorageError } from './storage.ts';

const RESERVE_BYTES = 1 << 20;
const ZEROS = new Uint8Array(RESERVE_BYTES);

/**
 * Overwriting an allocated block takes one disk write. Extending the file also writes its length and block map through
 * the file system's journal, which makes a group commit about 50% slower.
 *
 * This class owns both handles. Linux reports a writeback error once per open file (errseq_t), so with one handle the
 * sync of the zeros could consume an error that a concurrent append must see.
 *
 * Appends must not overlap. After a crash, the zeros remain in the file.
 */
export class PreallocatedFile implements DurableFile {
  readonly #path: string;
  readonly #appends: Handle;
  readonly #zeros: Handle;
  #end = 0;
  /** The file is allocated on disk up to this offset. */
  #reserved = 0;
  #isAppending = false;
  #reserving: Promise<void> | undefined;
  #isDiskFull = false;
  #failure: Error | undefined;

  /** Takes two handles for one file: `appends` opened with O_DSYNC, and `zeros` without. */
  constructor(path: string, appends: Handle, zeros: Handle) {
    this.#path = path;
    this.#appends = appends;
    this.#zeros = zeros;
  }

  async append(bytes: Uint8Array): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    const end = this.#end + bytes.length;
    this.#isAppending = true;
    try {
      if (end > this.#reserved) await this.#reserve();
      await withStorageErrors(this.#path, writeAllBytes(this.#appends, bytes, this.#end));
    } catch (error) {
      this.#fail(error);
      throw error;
    } finally {
      this.#isAppending = false;
    }
    this.#end = end;
    this.#reserved = Math.max(this.#reserved, end);
    // Preallocate in the background while appends still fit. The next append reports any error.
    if (this.#reserved - end < RESERVE_BYTES / 2)
      this.#reserve().catch((error: unknown) => this.#fail(error));
  }

  /** Truncates the unused zeros, unless an append failed or is still in progress. */
  async close(): Promise<void> {
    try {
      await this.#reserving;
      if (this.#failure === undefined && !this.#isAppending)
        await withStorageErrors(this.#path, this.#appends.truncate(this.#end));
    } finally {
      await withStorageErrors(this.#path, Promise.all([this.#appends.close(), this.#zeros.close()]));
    }
  }

  #fail(error: unknown): void {
    this.#failure ??= error instanceof Error ? error : new StorageError('failed', this.#path, error);
  }

  #reserve(): Promise<void> {
    if (this.#isDiskFull) return Promise.resolve();
    this.#reserving ??= this.#writeZeros().finally(() => {
      this.#reserving = undefined;
    });
    return this.#reserving;
  }

  async #writeZeros(): Promise<void> {
    try {
      await withStorageErrors(this.#path, writeAllBytes(this.#zeros, ZEROS, this.#reserved));
    } catch (error) {
      if (!(error instanceof StorageError && error.reason === 'no-space')) throw error;
      this.#isDiskFull = true;
      return;
    }
    // ENOSPC here is fatal: it means that a page was lost, and that page may have held appended data.
    await withStorageErrors(this.#path, this.#zeros.datasync());
    this.#reserved += ZEROS.length;
  }
}
