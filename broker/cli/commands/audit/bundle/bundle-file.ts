/** Reads a bundle file, also one that an editor, a shell or git has re-encoded. */

import { decodeStream, InputFileError, withLineFeeds } from '../../../../base/decode.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';

const MAGIC = 'lastmile-audit-bundle';
/** Enough for the last line, whose final newline may be missing or repeated. */
const TAIL_BYTES = 256;

/**
 * Undoes a byte-order mark, UTF-16 and CR line endings. This is unambiguous, because a bundle is UTF-8 without CR.
 * @throws CliError with exit code 2 if the file is not a bundle, or not text
 */
export async function* bundleBytes(
  chunks: AsyncIterable<Uint8Array>,
  file: string,
): AsyncGenerator<Uint8Array> {
  let tail = Buffer.alloc(0);
  for await (const chunk of bundleText(chunks, file)) {
    const bytes = Buffer.concat([tail, Buffer.from(chunk)]);
    yield bytes.subarray(0, -TAIL_BYTES);
    tail = bytes.subarray(-TAIL_BYTES);
  }
  yield Buffer.from(tail.toString('latin1').replace(/(\nend \S+)\n*$/, '$1\n'), 'latin1');
}

async function* bundleText(chunks: AsyncIterable<Uint8Array>, file: string): AsyncGenerator<string> {
  let start = '';
  let isAfterCr = false;
  try {
    for await (const text of decodeStream(chunks, `\`${file}\``)) {
      start += text.slice(0, MAGIC.length - start.length);
      if (!MAGIC.startsWith(start)) break;
      const rest = isAfterCr ? text.replace(/^\n/, '') : text;
      if (text !== '') isAfterCr = text.endsWith('\r');
      yield withLineFeeds(rest);
    }
  } catch (cause) {
    if (!(cause instanceof InputFileError)) throw cause;
    throw new CliError(EXIT.usage, `cannot read the audit bundle: ${cause.message}`, { cause });
  }
  if (start === MAGIC) return;
  throw new CliError(EXIT.usage, `\`${file}\` is not an audit bundle: it does not start with ${MAGIC}`);
}
