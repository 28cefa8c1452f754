/** The part of Node's file handles that the log writes through, with errors in the words of `Storage`. */

import { InputFileError } from '../../common/text/decode.ts';
import { StorageError, type StorageReason } from './storage.ts';

/** What is used of a `FileHandle` that is open for writing. */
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

/** At `position`, or at the file's end. */
export async function writeWhole(
  handle: Pick<Handle, 'write'>,
  bytes: Uint8Array,
  position: number | null,
): Promise<void> {
  // One write may be short without failing; the next then says why.
  for (let at = 0; at < bytes.length; ) {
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

/** @throws StorageError instead of what the system says */
export async function told<T>(path: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (cause) {
    if (cause instanceof InputFileError) throw cause;
    const code = cause instanceof Error && 'code' in cause ? String(cause.code) : 'unknown';
    throw new StorageError(REASONS[code] ?? 'failed', `${path}: ${code}`, cause);
  }
}
