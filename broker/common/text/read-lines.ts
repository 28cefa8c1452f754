/** Streams the lines of a text that is too large to read whole. */

import { createReadStream } from 'node:fs';
import { InputFileError } from './decode.ts';

/**
 * Decodes like `decodeText`, but keeps NUL characters, because a crash can leave them in a log.
 * @throws InputFileError for a line of more than `maxLength` characters, or a system error
 */
export function readLines(path: string, maxLength: number): AsyncGenerator<string> {
  return splitLines(decodeFile(path), path, maxLength);
}

async function* decodeFile(path: string): AsyncGenerator<string> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  for await (const chunk of createReadStream(path) as AsyncIterable<Buffer>) {
    const mark = chunk.toString('hex', 0, 2);
    decoder ??= new TextDecoder(mark === 'fffe' ? 'utf-16le' : mark === 'feff' ? 'utf-16be' : 'utf-8');
    yield decoder.decode(chunk, { stream: true });
  }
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
