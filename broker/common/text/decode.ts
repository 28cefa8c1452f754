/** Decodes text as editors and shells save it. Pure, so that the policy, the SDK and every process can share it. */

/** An unusable input file. The message names the file and the cause. */
export class InputFileError extends Error {
  override readonly name = 'InputFileError';
}

/**
 * Decodes UTF-8, or UTF-16 with a byte-order mark. Drops the mark and turns CRLF and CR into LF, so never use it for
 * bytes that are signed, encrypted or hashed. Have `invalid` replace malformed sequences only where they can be nothing
 * but comments, as in a PEM header, and never in a name or a secret. @throws InputFileError
 */
export function decodeText(
  bytes: Uint8Array,
  name: string,
  invalid: 'replace' | 'refuse' = 'replace',
): string {
  const encoding =
    bytes[0] === 0xff && bytes[1] === 0xfe
      ? 'utf-16le'
      : bytes[0] === 0xfe && bytes[1] === 0xff
        ? 'utf-16be'
        : 'utf-8';
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: invalid === 'refuse' }).decode(bytes);
  } catch (cause) {
    throw new InputFileError(`${name} is not valid ${encoding.toUpperCase()} text: save it as UTF-8`, {
      cause,
    });
  }
  if (text.includes('\0'))
    throw new InputFileError(
      `${name} contains NUL characters, so it is binary, UTF-32, or UTF-16 without a byte-order mark: save it as UTF-8`,
    );
  return text.replaceAll(/\r\n?/g, '\n');
}
