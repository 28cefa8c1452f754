/** Writes files so that a crash leaves the old one or the new one: under another name, synced, then renamed. */

import { type Storage, StorageError } from './storage.ts';

export const INCOMING = 'incoming';
// Half of libuv's threads: the other half is for the segment that everybody waits for.
const FILES_AT_A_TIME = 2;

export interface WholeFile {
  readonly path: string;
  readonly bytes: Uint8Array;
}

/** Of this process, so that several writers can share a directory. */
let temporaries = 0;

/** The directory `incoming` must exist, and have been emptied by `removeIncoming`. */
export class WholeFiles {
  readonly #storage: Storage;
  readonly #requireRunning: () => void;
  readonly #directories = new Set(['.', INCOMING]);

  /** @param requireRunning throws once no file may be made or replaced any more */
  constructor(storage: Storage, requireRunning: () => void = () => undefined) {
    this.#storage = storage;
    this.#requireRunning = requireRunning;
  }

  /** All of them are durable under their names when it resolves; missing directories are made. */
  async write(files: readonly WholeFile[]): Promise<void> {
    const queue = files.values();
    const lanes = Array.from({ length: Math.min(FILES_AT_A_TIME, files.length) }, async () => {
      for (const file of queue) await this.#writeFile(file);
    });
    // All lanes end before anything is done about a failure in one of them.
    const failed = (await Promise.allSettled(lanes)).find((lane) => lane.status === 'rejected');
    if (failed !== undefined) throw failed.reason;
    const directories = new Set(files.map(({ path }) => parentOf(path)));
    for (const directory of directories) await this.#storage.syncDirectory(directory);
  }

  async #writeFile({ path, bytes }: WholeFile): Promise<void> {
    await this.#makeDirectories(parentOf(path));
    this.#requireRunning();
    const temporary = `${INCOMING}/${temporaries++}`;
    const file = await this.#storage.create(temporary);
    try {
      await file.append(bytes);
      await file.sync();
    } catch (error) {
      // On a full disk every attempt would leave one more. What cannot be removed now, the next start removes.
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

/** Removes what a crash left half written. Only ours: their names are numbers. */
export async function removeIncoming(storage: Storage): Promise<void> {
  for (const name of await storage.list(INCOMING))
    if (/^\d+$/.test(name)) await storage.remove(`${INCOMING}/${name}`);
}

export function parentOf(path: string): string {
  const at = path.lastIndexOf('/');
  return at < 0 ? '.' : path.slice(0, at);
}
