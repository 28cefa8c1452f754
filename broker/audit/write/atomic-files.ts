/** Writes files atomically (temporary file, sync, rename), so that a crash leaves either the old or the new version. */

import { compressBundle, isFullBundle, ZSTD_SUFFIX } from './compressed-bundle.ts';
import { type Storage, StorageError } from './storage.ts';

export const INCOMING = 'incoming';
// Half of libuv's threads. The rest stay free for segment writes, which requests wait for.
const FILES_AT_A_TIME = 2;

export interface FileToWrite {
  readonly path: string;
  readonly bytes: Uint8Array;
}

export interface Compression {
  /** Awaited before each compressed file is written. Must durably declare compression in the log's `format` file. */
  claimFormat(): Promise<void>;
}

/** The counter is process-wide, so that several writers can share a directory. */
let temporaries = 0;

/** The `incoming` directory must exist and must have been cleared with `removeIncoming`. */
export class AtomicFileWriter {
  /** If set, full entry bundles are stored compressed. */
  compression: Compression | undefined;
  readonly #storage: Storage;
  readonly #requireRunning: () => void;
  readonly #directories = new Set(['.', INCOMING]);

  /** @param requireRunning throws once writes are no longer allowed */
  constructor(storage: Storage, requireRunning: () => void = () => undefined) {
    this.#storage = storage;
    this.#requireRunning = requireRunning;
  }

  /** Resolves when all files are durable at their final paths. Creates missing directories. */
  async write(files: readonly FileToWrite[]): Promise<void> {
    const queue = files.values();
    const compressed: string[] = [];
    const lanes = Array.from({ length: Math.min(FILES_AT_A_TIME, files.length) }, async () => {
      for (const { path, bytes } of queue) {
        if (this.compression !== undefined && isFullBundle(path)) {
          this.#requireRunning();
          await this.compression.claimFormat();
          await this.#writeFile({ path: path + ZSTD_SUFFIX, bytes: await compressBundle(bytes) });
          compressed.push(path);
        } else await this.#writeFile({ path, bytes });
      }
    });
    // Wait for all concurrent writes to settle before reporting a failure.
    const failed = (await Promise.allSettled(lanes)).find((lane) => lane.status === 'rejected');
    if (failed !== undefined) throw failed.reason;
    const directories = new Set(files.map(({ path }) => parentOf(path)));
    for (const directory of directories) await this.#storage.syncDirectory(directory);
    // Readers prefer a plain file, so remove it, but only now that its replacement is durable.
    for (const path of compressed) {
      if ((await this.#storage.identify(path)) === undefined) continue;
      this.#requireRunning();
      await this.#storage.remove(path);
      await this.#storage.syncDirectory(parentOf(path));
    }
  }

  async #writeFile({ path, bytes }: FileToWrite): Promise<void> {
    await this.#makeDirectories(parentOf(path));
    this.#requireRunning();
    const temporary = `${INCOMING}/${temporaries++}`;
    const file = await this.#storage.create(temporary);
    try {
      await file.append(bytes);
      await file.sync();
    } catch (error) {
      // Clean up, or each retry on a full disk would leave another file. The next start removes any leftovers.
      if (error instanceof StorageError) await Promise.allSettled([this.#storage.remove(temporary)]);
      throw error;
    } finally {
      await file.close();
    }
    this.#requireRunning();
    await this.#storage.rename(temporary, path);
  }

  async #makeDirectories(directory: string): Promise<void> {
    if (this.#directories.has(directory)) return;
    const parent = parentOf(directory);
    await this.#makeDirectories(parent);
    await this.#storage.makeDirectory(directory);
    await this.#storage.syncDirectory(parent);
    this.#directories.add(directory);
  }
}

/** Removes temporary files left by a crash. Only numeric names are ours. */
export async function removeIncoming(storage: Storage): Promise<void> {
  for (const name of await storage.list(INCOMING))
    if (/^\d+$/.test(name)) await storage.remove(`${INCOMING}/${name}`);
}

export function parentOf(path: string): string {
  const at = path.lastIndexOf('/');
  return at < 0 ? '.' : path.slice(0, at);
}
