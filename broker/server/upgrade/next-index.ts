/** Builds the audit index in this version's format while the old broker serves, instead of while requests are held. */

import { rename, rm } from 'node:fs/promises';
import { INDEX_FORMAT } from '../../audit/query/index/block-store.ts';
import { LogIndex } from '../../audit/reader/log-index.ts';
import { catchUpIndex, type Recovered } from '../../audit/recovery.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { Offer } from './messages.ts';

type Offered = Pick<Offer, 'stateDirectory' | 'logDirectory' | 'indexFormat'>;

export class NextIndex implements AsyncDisposable {
  /** False if the old broker's index is compatible. There is then nothing to build or install. */
  readonly isNeeded: boolean;
  readonly #offer: Offered;
  readonly #path: string;
  readonly #storage: FileStorage;
  #isBegun = false;

  /** @param onProgress called before each file is read; it can throw to abort the work */
  constructor(offer: Offered, onProgress: () => void) {
    this.isNeeded = offer.indexFormat !== INDEX_FORMAT;
    this.#offer = offer;
    this.#path = statePath(offer.stateDirectory, 'upgradeIndex');
    this.#storage = new (class extends FileStorage {
      override async read(path: string): Promise<Uint8Array> {
        onProgress();
        return await super.read(path);
      }
    })(offer.logDirectory);
  }

  /** Extends the index to the last published entry. */
  async extend(recovered: Recovered): Promise<void> {
    if (!this.isNeeded) return;
    // An index left by an interrupted upgrade may belong to another log.
    if (!this.#isBegun) await removeDatabase(this.#path);
    this.#isBegun = true;
    const index = new LogIndex(this.#path, fail);
    try {
      await catchUpIndex(index, recovered, this.#storage);
    } finally {
      index.close();
    }
  }

  /** Replaces the old broker's index with this one. The caller must hold the state lock. */
  async install(): Promise<void> {
    if (!this.#isBegun) return;
    const path = statePath(this.#offer.stateDirectory, 'auditIndex');
    await removeDatabase(path);
    await rename(this.#path, path);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return removeDatabase(this.#path);
  }
}

/** A serving broker only warns. Here the error is fatal, or the work would be done while requests are held. */
function fail(message: string, cause: unknown): never {
  throw new Error(`${message}: ${String(cause)}`, { cause });
}

/** Removes the main file first, because it could be inconsistent without its write-ahead log. */
async function removeDatabase(path: string): Promise<void> {
  for (const suffix of ['', '-wal', '-shm']) await rm(path + suffix, { force: true });
}
