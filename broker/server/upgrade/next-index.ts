/**
 * The log's index in this version's format, built while a broker with another format still serves. The start would otherwise read
 * the whole log for it while requests are held.
 */

import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { HeadsHistory } from '../../audit/heads/heads-history.ts';
import { INDEX_FORMAT } from '../../audit/query/index/block-store.ts';
import { LogIndex } from '../../audit/reader/log-index.ts';
import { catchUp, type Recovered } from '../../audit/recovery.ts';
import { SNAPSHOTS } from '../../audit/tlog/heads/snapshot.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import type { Offer } from './messages.ts';

type Offered = Pick<Offer, 'stateDirectory' | 'logDirectory' | 'indexFormat'>;

export class NextIndex implements AsyncDisposable {
  /** False: the old broker's index will do, and no method does anything. */
  readonly isNeeded: boolean;
  readonly #offer: Offered;
  readonly #path: string;
  readonly #storage: FileStorage;
  #isBegun = false;

  /** @param onProgress called before each file that it reads; what it throws ends the work */
  constructor(offer: Offered, onProgress: () => void) {
    this.isNeeded = offer.indexFormat !== INDEX_FORMAT;
    this.#offer = offer;
    this.#path = join(offer.stateDirectory, 'audit-index.upgrade.db');
    this.#storage = new (class extends FileStorage {
      override async read(path: string): Promise<Uint8Array> {
        onProgress();
        return await super.read(path);
      }
    })(offer.logDirectory);
  }

  /** Goes on to the end of what is published. @throws when the log cannot be read, or something cannot be written */
  async extend(recovered: Recovered): Promise<void> {
    if (!this.isNeeded) return;
    // What a killed upgrade has left may be of another log.
    if (!this.#isBegun) await removeDatabase(this.#path);
    this.#isBegun = true;
    const index = new LogIndex(this.#path, fail);
    try {
      await catchUp(index, recovered, this.#storage);
    } finally {
      index.close();
    }
    // A broker that names its format writes the snapshots of heads itself, and they can have only one writer.
    if (this.#offer.indexFormat !== undefined) return;
    await this.#storage.makeDirectory(SNAPSHOTS);
    await new HeadsHistory(this.#storage, fail).headsAt(recovered.published.edge.size);
  }

  /** Puts it in the place of the old broker's index. For whoever holds the lock of the state. */
  async install(): Promise<void> {
    if (!this.#isBegun) return;
    const path = join(this.#offer.stateDirectory, 'audit-index.db');
    await removeDatabase(path);
    await rename(this.#path, path);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return removeDatabase(this.#path);
  }
}

/** A serving broker only warns of these. Here the work would be left for the time in which requests are held. */
function fail(message: string, cause: unknown): never {
  throw new Error(`${message}: ${String(cause)}`, { cause });
}

/** The main file first: without its write-ahead log it could be half written. */
async function removeDatabase(path: string): Promise<void> {
  for (const suffix of ['', '-wal', '-shm']) await rm(path + suffix, { force: true });
}
