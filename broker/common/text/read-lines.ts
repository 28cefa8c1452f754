/** Streams the lines of a text that is too large to read whole. */

import { createReadStream } from 'node:fs';
import { decodeStream, InputFileError } from '../../base/decode.ts';

/**
 * Reads a log whose lines the caller verifies. A crash can leave NULs or half a character in it, which must not hide the
 * other lines. @throws InputFileError for a line of more than `maxLength` characters, or a system error
 */
export async function* readLines(path: string, maxLength: number): AsyncGenerator<string> {
  yield* splitLines(decodeStream(createReadStream(path), path, { isDamageKept: true }), path, maxLength);
}

/**
 * Splits only at CR and LF. `node:readline` also splits at U+2028 and U+2029, which JSON strings may contain.
 * @throws InputFileError for a line of more than `maxLength` characters
 */
export async function* splitLines(
  texts: AsyncIterable<string>,
  name: string,
  maxLength: number,
): AsyncGenerator<string> {
  let rest = '';
  let endsInCr = false;
  for await (const text of texts) {
    if (text === '') continue;
    const lines = text.slice(endsInCr && text.startsWith('\n') ? 1 : 0).split(/\r\n?|\n/);
    endsInCr = text.endsWith('\r');
    lines[0] = rest + lines[0];
    if (lines.some(({ length }) => length > maxLength)) {
      throw new InputFileError(`${name} has a line of more than ${maxLength} characters`);
    }
    rest = lines.pop()!;
    yield* lines;
  }
  if (rest !== '') yield rest;
}
