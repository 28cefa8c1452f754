/** Wraps the file handle operations that the log uses, and converts their errors to `StorageError`. */

import { InputFileError } from '../../base/decode.ts';
import { StorageError, type StorageReason } from './storage.ts';

export interface Handle {
  write(
    bytes: Uint8Array,
    offset: number,
    length: number,
    position: number | null,
  ): Promise<{ readonly bytesWritten: number }>;
  datasync(): Promise<void>;
  truncate(length: number): Promise<void>;
  close(): Promise<void>;
}

/** Writes all the bytes at `position`, or at the end of the file if it is null. */
export async function writeAllBytes(
  handle: Pick<Handle, 'write'>,
  bytes: Uint8Array,
  position: number | null,
): Promise<void> {
  // A write can be short without failing. The next write then reports the error.
  for (let at = 0; at < bytes.length;) {
    const { bytesWritten } = await handle.write(
      bytes,
      at,
      bytes.length - at,
      position === null ? null : position + at,
    );
    at += bytesWritten;
  }
}

const REASONS: Readonly<Record<string, StorageReason>> = {
  ENOENT: 'not-found',
  EEXIST: 'exists',
  ENOSPC: 'no-space',
  EDQUOT: 'no-space',
};

export async function withStorageErrors<T>(path: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (cause) {
    if (cause instanceof InputFileError) throw cause;
    const code = cause instanceof Error && 'code' in cause ? String(cause.code) : 'unknown';
    throw new StorageError(REASONS[code] ?? 'failed', `${path}: ${code}`, cause);
  }
}
