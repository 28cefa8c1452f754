/** Reads and writes binary columns in the text forms that databases and Transit clients use. */

import { fromBase64, fromHex } from '../../../common/text/encoded-bytes.ts';

export const INPUT_ENCODINGS = ['base64', 'hex'] as const;
export const OUTPUT_ENCODINGS = ['base64', 'base64url', 'hex', 'bytea', 'vault'] as const;
export type InputEncoding = (typeof INPUT_ENCODINGS)[number];
export type OutputEncoding = (typeof OUTPUT_ENCODINGS)[number];

export interface Column {
  readonly bytes: Buffer;
  readonly encoding: OutputEncoding;
}

/** No valid base64 starts with one of these. */
const PREFIXES = [
  { prefix: /^\\x/, decode: fromHex, encoding: 'bytea' },
  { prefix: /^vault:v[1-9]\d*:/, decode: fromBase64, encoding: 'vault' },
  // MySQL's JSON functions write a binary column like this.
  { prefix: /^base64:type\d+:/, decode: fromBase64, encoding: 'base64' },
] as const;

/**
 * Returns undefined if the text is malformed. Ignores line breaks, which SQL's base64 functions insert.
 * @param unprefixed is never guessed, because hex digits are valid base64 too
 */
export function decodeColumn(wrapped: string, unprefixed: InputEncoding): Column | undefined {
  const text = wrapped.replace(/[\r\n]/g, '');
  // `fromBase64` would skip it, but it shows that the column holds something else.
  if (/\s/.test(text)) return undefined;
  const form = PREFIXES.find(({ prefix }) => prefix.test(text));
  if (form !== undefined) return column(form.decode(text.replace(form.prefix, '')), form.encoding);
  if (unprefixed === 'hex') return column(fromHexLiteral(text), 'hex');
  const isUrlSafe = /[-_]/.test(text) || text.length % 4 !== 0;
  return column(fromBase64(text), isUrlSafe ? 'base64url' : 'base64');
}

export function encodeColumn(bytes: Uint8Array, encoding: OutputEncoding, keyVersion: number): string {
  const buffer = Buffer.from(bytes);
  if (encoding === 'bytea') return `\\x${buffer.toString('hex')}`;
  if (encoding === 'vault') return `vault:v${keyVersion}:${buffer.toString('base64')}`;
  return buffer.toString(encoding);
}

export function looksLikeHex(text: string): boolean {
  return text !== '' && decodeColumn(text, 'hex')?.encoding === 'hex';
}

function column(bytes: Buffer | undefined, encoding: OutputEncoding): Column | undefined {
  return bytes && { bytes, encoding };
}

/** Accepts `C0DE`, and SQL's `0xC0DE` and `X'C0DE'`. */
function fromHexLiteral(text: string): Buffer | undefined {
  return fromHex(/^x'(.*)'$/i.exec(text)?.[1] ?? text.replace(/^0x/i, ''));
}
