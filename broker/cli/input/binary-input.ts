/** Reads the inputs that must be bytes: signatures, MACs, digests, ciphertexts and wrapped keys. Text is decoded or refused. */

import { isUtf8 } from 'node:buffer';
import { decodeText, encodingOf, InputFileError } from '../../base/decode.ts';
import { ByteSource } from '../../client/envelope/byte-source.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { fromHexOrBase64, isSurelyText } from '../../common/text/encoded-bytes.ts';
import { inputName } from '../../common/text/input-name.ts';
import type { CliContext } from '../shared/context.ts';
import { openInput, readFileBytes } from './files.ts';

type Noun = 'signature' | 'MAC' | 'digest' | 'ciphertext' | 'wrapped key';

/** The shortest value, which is a wrapped AES-128 key. Shorter text is a word, such as `null`. */
const MIN_BYTES = 24;
/** Hex with separators takes six bytes for each in UTF-16, and a line of `sha256sum` has a path. */
const maxTextBytes = (maxBytes: number): number => 8 * maxBytes + 8192;
const MAX_CIPHERTEXT_TEXT_BYTES = 64 * 1024 * 1024;
const SAMPLE_BYTES = 256;
const ASCII_SHARE = 7 / 8;
const ENOUGH_ASCII = 32;
const ENOUGH_UTF_8 = 48;
/** The first line of an envelope is text, and so is an envelope that is cut off there. */
const ENVELOPE_START = 'lastmile-envelope-v';
const CIPHERTEXT_START = 'LMc1';

const DIGEST_LINES = /^[0-9a-f]{64}\s*\n\s*[0-9a-f]{64}$/i;
/** Fewer than one in 2^32 digests has no capital letter in base64url. */
const NAME = /^(?!sha\d+-)(?=.*[-_])[a-z0-9_-]+$/;
/** PostgreSQL's `bytea`, and Vault's Transit. */
const RECORD_PREFIX = /^(?:\\x|vault:v\d+:)/;

/** Each has the value as its first group. */
const LABELLED = [
  // `sha256sum`.
  /^\\?([0-9a-f]{64,})(?: [ *].+| -)$/i,
  // `openssl dgst`, also with `-hmac` or `-sign`, and `sha256sum --tag`.
  /^\\?(?:(?:\w+-)?SHA(?:2-)?(?:256|384|512) ?)?\(.*\) ?= (\S+)$/,
  // An image's digest, a webhook's header, and Subresource Integrity.
  /^sha(?:256|384|512)[:=-](\S+)$/i,
];

/** Returns undefined for binary content. Of random values of 32 bytes, about one in 2^40 counts as text. */
function textOf(content: Buffer, name: string, noun: Noun): string | undefined {
  // The header of a ciphertext names its key.
  if (noun === 'ciphertext' && isCiphertextStart(content)) return undefined;
  if (isSurelyText(content)) return decodeText(content, name);
  // The decoder's error would cost as much as verifying a signature.
  if (encodingOf(content) === 'utf-8' && !isUtf8(content)) return undefined;
  let text: string;
  try {
    text = decodeText(content, name);
  } catch (error) {
    if (!(error instanceof InputFileError)) throw error;
    return undefined;
  }
  const sample = text.slice(0, SAMPLE_BYTES);
  if (sample === '' || /[^\P{Cc}\t\n]|\ufffd/u.test(sample)) return undefined;
  // Most pairs of random bytes are a letter in UTF-16, and a few short values are valid UTF-8 by chance.
  const asciiLength = sample.replaceAll(/[^\t\n -~]/g, '').length;
  if (asciiLength >= sample.length * ASCII_SHARE || asciiLength >= ENOUGH_ASCII) return text;
  return content.length >= ENOUGH_UTF_8 && isUtf8(content) ? text : undefined;
}

/**
 * Returns binary content as it is, and decodes text.
 * @throws CliError with exit code 2 for any other text, which shows no tampering
 */
export function binaryValue(content: Buffer, name: string, noun: Noun): Buffer {
  const text = textOf(content, name, noun)?.trim();
  if (text === undefined) return content;
  const labelled = LABELLED.map((form) => form.exec(text)?.[1]).find((value) => value !== undefined);
  const bytes = fromHexOrBase64(labelled ?? text);
  if (bytes === undefined || bytes.length < MIN_BYTES || (noun === 'digest' && isNoDigest(text))) {
    throw new CliError(EXIT.usage, `${name} is text, but not one ${noun} in hex or base64`, {
      advice: 'check the step that wrote or downloaded it',
    });
  }
  if (textOf(bytes, name, noun) === undefined) return bytes;
  throw new CliError(EXIT.usage, `${name} is the hex or base64 of more text, not of a ${noun}`, {
    advice: `encode the binary ${noun} only once`,
  });
}

/** A list of digests, or a name such as `app-linux-x64`, can decode to bytes of a digest's length, which would be signed. */
function isNoDigest(text: string): boolean {
  return DIGEST_LINES.test(text) || NAME.test(text);
}

/** @throws CliError with exit code 2 if the file is empty, too large or other text, none of which shows tampering */
export async function readBinaryFile(
  context: CliContext,
  file: string,
  noun: Noun,
  maxBytes: number,
): Promise<Buffer> {
  const name = `\`${file}\``;
  const content = await readFileBytes(context, file, maxTextBytes(maxBytes));
  if (content.length === 0) {
    throw new CliError(EXIT.usage, `${name} is empty`, {
      advice: 'check the step that wrote or downloaded it',
    });
  }
  const bytes = binaryValue(content, name, noun);
  if (bytes.length <= maxBytes) return bytes;
  throw new CliError(EXIT.usage, `${name} is larger than a ${noun}, which has at most ${maxBytes} bytes`);
}

/** Streams a binary ciphertext, and decodes a text one in memory. @throws CliError with exit code 2 for other text */
export async function openCiphertextInput(
  context: CliContext,
  file: string | undefined,
): Promise<ByteSource> {
  const source = openInput(context, file);
  const name = inputName(file);
  const start = await source.peek(SAMPLE_BYTES);
  if (ENVELOPE_START.startsWith(start.toString('latin1', 0, ENVELOPE_START.length))) return source;
  if (textOf(start, name, 'ciphertext') === undefined) return source;
  const content = await source.read(MAX_CIPHERTEXT_TEXT_BYTES + 1);
  if (content.length <= MAX_CIPHERTEXT_TEXT_BYTES) {
    return ByteSource.of(binaryValue(content, name, 'ciphertext'));
  }
  throw new CliError(EXIT.usage, `${name} is text of more than 64 MiB, not a binary ciphertext`, {
    advice: 'pipe it through `base64 -d` or `xxd -r -p`',
  });
}

/** True if a file of any kind starts like one of Lastmile's ciphertexts in hex or base64. */
export function isCiphertextAsText(content: Buffer): boolean {
  const ascii = content.toString('latin1', 0, SAMPLE_BYTES).replaceAll(/[^!-~]/g, '');
  const start = ascii.replace(RECORD_PREFIX, '').replaceAll(/[^\w+/-]/g, '');
  const decoded = fromHexOrBase64(start.slice(0, 2 * MIN_BYTES));
  return decoded !== undefined && isCiphertextStart(decoded);
}

function isCiphertextStart(bytes: Buffer): boolean {
  const start = bytes.toString('latin1', 0, ENVELOPE_START.length);
  return start === ENVELOPE_START || start.startsWith(CIPHERTEXT_START);
}
