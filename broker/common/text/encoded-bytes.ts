/** Recognises and decodes bytes that are written as hex or base64. */

const ALPHABETS = /^[\w+/=\t\n\r -]+$/;
const PRINTABLE = /[\t\n\r -~]+/g;
const MIN_ALPHABET_BYTES = 32;
const MIN_PRINTABLE_BYTES = 48;
/** Text may have an accent, a curly quote or a terminal's colour code. */
const MAX_OTHER_SHARE = 1 / 16;
/** No more is read, so the check costs the same for every request. */
const SAMPLE_BYTES = 256;
const BYTE_ORDER_MARK = /^\xef\xbb\xbf/;

const HEX_PREFIX = /^(?:0x|\\x)/i;
/** Hex with this many wrong characters would otherwise pass as base64. */
const MAX_TYPOS = 2;

/**
 * True if bytes that should look random, such as a digest or a signature, are text. Random bytes are mistaken for text
 * less than once in 2^50 times, so the broker can refuse a request for it.
 */
export function isSurelyText(bytes: Uint8Array): boolean {
  const start = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1', 0, SAMPLE_BYTES);
  // Without its NULs, ASCII text is the same in every Unicode encoding.
  const sample = start.replace(BYTE_ORDER_MARK, '').replaceAll('\0', '');
  if (sample.length < MIN_ALPHABET_BYTES) return false;
  if (sample.length < MIN_PRINTABLE_BYTES) return ALPHABETS.test(sample);
  return sample.replaceAll(PRINTABLE, '').length <= sample.length * MAX_OTHER_SHARE;
}

/** Decodes either alphabet, with or without padding. Unlike `Buffer.from`, it skips no invalid character. */
export function fromBase64(text: string): Buffer | undefined {
  const alphabet = /[-_]/.test(text) ? 'base64url' : 'base64';
  return unlessMalformed(() => Uint8Array.fromBase64(text, { alphabet }));
}

/** Unlike `Buffer.from`, it does not stop silently at an invalid or odd digit. */
export function fromHex(text: string): Buffer | undefined {
  return unlessMalformed(() => Uint8Array.fromHex(text));
}

function unlessMalformed(decode: () => Uint8Array): Buffer | undefined {
  try {
    const { buffer, byteOffset, length } = decode();
    return Buffer.from(buffer, byteOffset, length);
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/**
 * Decodes hex, base64 or base64url, on one line or wrapped. Use it only for values of at least 24 bytes that look
 * random, because shorter base64 can consist of hex digits.
 */
export function fromHexOrBase64(text: string): Buffer | undefined {
  const joined = text
    .split('\n')
    .map((line) => line.trim())
    .join('');
  const groups = joined.replace(HEX_PREFIX, '').split(/[: ]+/);
  // An odd group is an offset in a dump, such as that of `od`.
  const hex = groups.every(({ length }) => length % 2 === 0) ? fromHex(groups.join('')) : undefined;
  if (hex !== undefined) return hex;
  // Prose has only base64's characters too.
  if (/\s/.test(joined)) return undefined;
  const isMistypedHex =
    !joined.endsWith('=') && groups.join('').replaceAll(/[0-9a-f]+/gi, '').length <= MAX_TYPOS;
  return isMistypedHex ? undefined : fromBase64(joined);
}
