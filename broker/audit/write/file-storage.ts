/** Implements `Storage` on a directory in a local file system. */

import { constants } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rename, rm, rmdir, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { readBytes } from '../../common/text/read-file.ts';
import { withStorageErrors, writeAllBytes } from './file-handle.ts';
import { PreallocatedFile } from './preallocated-file.ts';
import { type AppendFile, type DurableFile, type Storage, StorageError } from './storage.ts';

const MAX_NOTE_FILE_BYTES = 1 << 20;
const MAX_LOG_FILE_BYTES = 256 << 20;

/** `path` is relative to the log directory. @throws InputFileError if the file exceeds its size limit */
export function readLogFile(file: string, path: string): Promise<Buffer> {
  return readBytes(
    file,
    path === 'checkpoint' || path === 'treehead' ? MAX_NOTE_FILE_BYTES : MAX_LOG_FILE_BYTES,
  );
}

/** Creates files with mode 0600 and directories with mode 0700. */
export class FileStorage implements Storage {
  readonly #root: string;

  /** @param root an existing directory that only this broker uses */
  constructor(root: string) {
    this.#root = root;
  }

  async create(path: string): Promise<AppendFile> {
    return await this.#create(path);
  }

  /**
   * With O_DSYNC, a write returns once the data and the file length are on disk. That equals write plus fdatasync, but
   * takes one thread pool round trip instead of two, which shortens every group commit. Only Linux is known to honour
   * it. macOS leaves the data in the drive's cache, so other platforms call `sync`.
   */
  async createDurable(path: string): Promise<DurableFile> {
    if (process.platform === 'linux') {
      const { O_WRONLY, O_CREAT, O_EXCL, O_DSYNC } = constants;
      const at = this.#at(path);
      const appends = await withStorageErrors(path, open(at, O_WRONLY | O_CREAT | O_EXCL | O_DSYNC, 0o600));
      try {
        return new PreallocatedFile(path, appends, await withStorageErrors(path, open(at, O_WRONLY)));
      } catch (error) {
        await appends.close();
        throw error;
      }
    }
    const file = await this.#create(path);
    return {
      append: async (bytes) => {
        await file.append(bytes);
        await file.sync();
      },
      close: () => file.close(),
    };
  }

  async read(path: string): Promise<Uint8Array> {
    return await withStorageErrors(path, readLogFile(this.#at(path), path));
  }

  async rename(from: string, to: string): Promise<void> {
    await withStorageErrors(to, rename(this.#at(from), this.#at(to)));
  }

  async remove(path: string): Promise<void> {
    await withStorageErrors(path, rm(this.#at(path), { force: true }));
  }

  async removeDirectory(path: string): Promise<void> {
    await withStorageErrors(path, rmdir(this.#at(path)));
  }

  async makeDirectory(path: string): Promise<void> {
    try {
      await withStorageErrors(path, mkdir(this.#at(path), 0o700));
    } catch (error) {
      if (!(error instanceof StorageError && error.reason === 'exists')) throw error;
    }
  }

  async syncDirectory(path: string): Promise<void> {
    const handle = await withStorageErrors(path, open(this.#at(path), 'r'));
    try {
      await withStorageErrors(path, handle.sync());
    } finally {
      await handle.close();
    }
  }

  async list(path: string): Promise<string[]> {
    try {
      return await withStorageErrors(path, readdir(this.#at(path)));
    } catch (error) {
      if (error instanceof StorageError && error.reason === 'not-found') return [];
      throw error;
    }
  }

  async identify(path: string): Promise<string | undefined> {
    try {
      const { dev, ino } = await withStorageErrors(path, stat(this.#at(path), { bigint: true }));
      return `${dev}:${ino}`;
    } catch (error) {
      if (error instanceof StorageError && error.reason === 'not-found') return undefined;
      throw error;
    }
  }

  async freeBytes(): Promise<number> {
    const { bavail, bsize } = await withStorageErrors('.', statfs(this.#root));
    return bavail * bsize;
  }

  async #create(path: string): Promise<OpenFile> {
    const { O_WRONLY, O_CREAT, O_EXCL, O_APPEND } = constants;
    const flags = O_WRONLY | O_CREAT | O_EXCL | O_APPEND;
    return new OpenFile(await withStorageErrors(path, open(this.#at(path), flags, 0o600)), path);
  }

  #at(path: string): string {
    return join(this.#root, path);
  }
}

class OpenFile implements AppendFile {
  readonly #handle: FileHandle;
  readonly #path: string;

  constructor(handle: FileHandle, path: string) {
    this.#handle = handle;
    this.#path = path;
  }

  async append(bytes: Uint8Array): Promise<void> {
    await withStorageErrors(this.#path, writeAllBytes(this.#handle, bytes, null));
  }

  async sync(): Promise<void> {
    // fdatasync is enough, because it also flushes the file length.
    await withStorageErrors(this.#path, this.#handle.datasync());
  }

  async close(): Promise<void> {
    await withStorageErrors(this.#path, this.#handle.close());
  }
}
