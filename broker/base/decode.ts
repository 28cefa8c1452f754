/** Turns users' bytes into text. Pure, so that the policy, the SDK and every process can share it. */

import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js';

/** An unusable input file. The message names the file and the cause. */
export class InputFileError extends Error {
  override readonly name = 'InputFileError';
}

export type Encoding = 'utf-8' | 'utf-16le' | 'utf-16be';

/** A UTF-16 byte-order mark has this length, and `encodingOf` needs no more. */
export const MARK_BYTES = 2;

/** Returns the encoding that the byte-order mark names, or UTF-8. Nothing is guessed from the content. */
export function encodingOf(start: Uint8Array): Encoding {
  return getBOMEncoding(start) ?? 'utf-8';
}

/**
 * Decodes UTF-8, or UTF-16 with a byte-order mark, and refuses anything else. Drops the mark and turns CRLF and CR into
 * LF, so never use it for bytes that are signed, encrypted or hashed. @throws InputFileError
 */
export function decodeText(bytes: Uint8Array, name: string): string {
  return withLineFeeds(decodeKeepingLineEnds(bytes, name));
}

/** Like `decodeText`, for text in which a CR has a meaning, such as a PIN. */
export function decodeKeepingLineEnds(bytes: Uint8Array, name: string): string {
  const encoding = encodingOf(bytes);
  try {
    return withoutNul(new TextDecoder(encoding, { fatal: true }).decode(bytes), name);
  } catch (cause) {
    if (!(cause instanceof TypeError)) throw cause;
    // This reports a NUL first, which is the better clue.
    const line = decodeLossily(bytes, name).split('\n').findIndex(hasLostBytes) + 1;
    throw invalidText(name, encoding, ` in line ${line}`);
  }
}

/** Like `decodeText`, but UTF-8 keeps its mark and line endings, so that an edit changes nothing else in the file. */
export function decodeForEditing(bytes: Uint8Array, name: string): string {
  const text = decodeText(bytes, name);
  return encodingOf(bytes) === 'utf-8' ? new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes) : text;
}

/**
 * Like `decodeText`, but ignores the bytes outside PEM blocks, as OpenSSL does: a comment in another encoding, or the
 * marks of concatenated files. A file without a block, such as a SPIFFE bundle or a JWK, must be valid text.
 */
export function decodePem(bytes: Uint8Array, name: string): string {
  const text = decodeLossily(bytes, name).replaceAll('\ufeff', '');
  return /^[ \t]*-----BEGIN /m.test(text) ? text : decodeText(bytes, name);
}

/**
 * Like `decodeText`, but replaces invalid bytes. It is for searching a file whose format is not ours to enforce. Never
 * take a name or a secret from the result without checking `hasLostBytes`. @throws InputFileError for a NUL character
 */
export function decodeLossily(bytes: Uint8Array, name: string): string {
  return withLineFeeds(withoutNul(new TextDecoder(encodingOf(bytes)).decode(bytes), name));
}

/** True if a decoder replaced invalid bytes. Node does so in arguments, file names and typed lines. */
export function hasLostBytes(text: string): boolean {
  return text.includes('\ufffd');
}

/**
 * Like `decodeKeepingLineEnds`, for a stream of any length.
 * @param options.isDamageKept passes on NULs and replaces invalid bytes, for a log whose lines are verified one by one
 */
export async function* decodeStream(
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  name: string,
  { isDamageKept = false } = {},
): AsyncGenerator<string> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  const decode = (bytes: Uint8Array, stream: boolean): string => {
    decoder ??= new TextDecoder(encodingOf(bytes), { fatal: !isDamageKept });
    try {
      const text = decoder.decode(bytes, { stream });
      return isDamageKept ? text : withoutNul(text, name);
    } catch (cause) {
      throw cause instanceof TypeError ? invalidText(name, decoder.encoding) : cause;
    }
  };
  let held: Uint8Array = new Uint8Array();
  for await (const chunk of chunks) {
    held = held.length === 0 ? chunk : new Uint8Array([...held, ...chunk]);
    if (decoder === undefined && held.length < MARK_BYTES) continue;
    yield decode(held, true);
    held = new Uint8Array();
  }
  yield decode(held, false);
}

function invalidText(name: string, encoding: string, place = ''): InputFileError {
  return new InputFileError(
    `${name} is not valid ${encoding.toUpperCase()} text${place}, so it is damaged or in another encoding, such as Windows-1252: save it as UTF-8`,
  );
}

/** UTF-16 without a mark is often valid UTF-8, but no text has a NUL. */
function withoutNul(text: string, name: string): string {
  if (!text.includes('\0')) return text;
  throw new InputFileError(
    `${name} contains NUL characters, so it is binary, UTF-32, or UTF-16 without a byte-order mark: save it as UTF-8`,
  );
}

export function withLineFeeds(text: string): string {
  // A search for one character is many times faster than the pattern.
  return text.includes('\r') ? text.replaceAll(/\r\n?/g, '\n') : text;
}
