/** Streams the lines of a text file that is too large to read whole. */

import { createReadStream } from 'node:fs';
import { InputFileError } from './decode.ts';

/**
 * Decodes like `decodeText`, but keeps NUL characters, because a crash can leave them in a log.
 * @throws InputFileError for a line of more than `maxLength` characters, or a system error
 */
export async function* readLines(path: string, maxLength: number): AsyncGenerator<string> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let rest = '';
  let endsInCr = false;
  for await (const chunk of createReadStream(path) as AsyncIterable<Buffer>) {
    const mark = chunk.toString('hex', 0, 2);
    decoder ??= new TextDecoder(mark === 'fffe' ? 'utf-16le' : mark === 'feff' ? 'utf-16be' : 'utf-8');
    const text: string = decoder.decode(chunk, { stream: true });
    const lines = text.slice(endsInCr && text.startsWith('\n') ? 1 : 0).split(/\r\n?|\n/);
    endsInCr = text.endsWith('\r');
    lines[0] = rest + lines[0];
    if (lines.some(({ length }) => length > maxLength))
      throw new InputFileError(`${path} has a line of more than ${maxLength} characters`);
    rest = lines.pop()!;
    yield* lines;
  }
  if (rest !== '') yield rest;
}
