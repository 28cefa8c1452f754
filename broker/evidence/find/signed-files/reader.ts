/** Defines what the readers of signed file formats take, return and throw. */

export const MIB: number = 1024 * 1024;
/** The most that a reader loads of one signature block, or of the tables that locate it. */
export const MAX_BLOCK_BYTES: number = 16 * MIB;

/** A file that is read by offset, so that its size does not matter. */
export interface FileBytes {
  readonly size: number;
  /** The range must lie inside the file. Readers call `readRange`, which checks that. */
  read(at: number, length: number): Buffer;
}

/** The program that checks a format's content. */
export type Verifier = 'jar' | 'apk' | 'authenticode' | 'rpm' | `cms ${'DER' | 'PEM' | 'SMIME'}`;

export interface SignerSignature {
  /** Where the file keeps the signature, such as `APK v2`. */
  readonly place: string;
  /** The signature as a token may have returned it. */
  readonly forms: readonly Buffer[];
  readonly verifier: Verifier;
  /** True if the signed content is in another file. */
  readonly isDetached?: boolean;
}

/** The file has a known format, but is damaged, exceeds a limit, or uses a variant that no reader handles. */
export class UnreadableError extends Error {
  override readonly name = 'UnreadableError';
}

export function bytesOf(bytes: Buffer): FileBytes {
  return { size: bytes.length, read: (at, length) => bytes.subarray(at, at + length) };
}

/** @throws UnreadableError if the range is outside the file or longer than `limit` */
export function readRange(
  file: FileBytes,
  at: number,
  length: number,
  limit: number = MAX_BLOCK_BYTES,
): Buffer {
  if (at < 0 || length < 0 || at + length > file.size) throw new UnreadableError('it is cut off or damaged');
  if (length > limit) throw new UnreadableError(`a part of it exceeds the limit of ${limit / MIB} MiB`);
  return file.read(at, length);
}
