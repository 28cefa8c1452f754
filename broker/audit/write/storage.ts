/**
 * Defines the file operations that the log uses, and their durability guarantees after a power loss.
 *
 * - Appended data is durable only after `sync` resolves. For a file from `createDurable`, it is durable when `append`
 *   resolves.
 * - A directory change by `create`, `rename`, `makeDirectory` or `remove` is durable only after `syncDirectory` on the
 *   parent resolves. `rename` is atomic: a crash leaves either the old file or the new one.
 * - After a failed `append` or `sync`, the file may hold any part of the data, and a later `sync` may report success
 *   for pages that the kernel has dropped. Never append to or sync such a file again.
 *
 * A file from `createDurable` may have trailing zeros until it is closed. After a crash or a failed `append`, they
 * remain.
 *
 * Paths are relative to the log directory and use `/`. test/fakes/audit/fake-storage.ts provides only these guarantees, and
 * fails any caller that breaks the third rule.
 */

import { readDecompressed } from './compressed-bundle.ts';

export interface Storage {
  /** Creates an empty file. Rejects with `exists` if the path exists. */
  create(path: string): Promise<AppendFile>;
  /** Like `create`, but every append is durable. */
  createDurable(path: string): Promise<DurableFile>;
  /** Rejects with `not-found` if the file does not exist. */
  read(path: string): Promise<Uint8Array>;
  /** Replaces any existing file at `to`. */
  rename(from: string, to: string): Promise<void>;
  /** Succeeds if the file does not exist. */
  remove(path: string): Promise<void>;
  /** The directory must exist and be empty. */
  removeDirectory(path: string): Promise<void>;
  /** Succeeds if the directory already exists. Its parent must exist. */
  makeDirectory(path: string): Promise<void>;
  syncDirectory(path: string): Promise<void>;
  /** Returns the names in a directory, or an empty list if it does not exist. */
  list(path: string): Promise<string[]>;
  /** Returns an identity that changes if the file or directory is replaced, or undefined if it does not exist. */
  identify(path: string): Promise<string | undefined>;
  /** Returns the disk space available to this process. */
  freeBytes(): Promise<number>;
}

export interface DurableFile {
  append(bytes: Uint8Array): Promise<void>;
  close(): Promise<void>;
}

export interface AppendFile extends DurableFile {
  sync(): Promise<void>;
}

export type StorageReason = 'not-found' | 'exists' | 'no-space' | 'failed';

export class StorageError extends Error {
  override readonly name = 'StorageError';
  readonly reason: StorageReason;
  constructor(reason: StorageReason, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.reason = reason;
  }
}

/** Adapts a `Storage` to the read-only interface that verifiers use. */
export function filesIn(storage: Storage): {
  readonly read: (path: string) => Promise<Uint8Array | undefined>;
  readonly list: Storage['list'];
} {
  return { read: (path) => readIfPresent(storage, path), list: (path) => storage.list(path) };
}

/** Returns an entry bundle's plain bytes, however it is stored. @throws UnreadableError, StorageError */
export function readIfPresent(storage: Storage, path: string): Promise<Uint8Array | undefined> {
  return readDecompressed((stored) => readStored(storage, stored), path);
}

async function readStored(storage: Storage, path: string): Promise<Uint8Array | undefined> {
  try {
    return await storage.read(path);
  } catch (error) {
    if (error instanceof StorageError && error.reason === 'not-found') return undefined;
    throw error;
  }
}
