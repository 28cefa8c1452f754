/** Reads and writes binary columns in the text forms that databases and Transit clients use. */

import { fromBase64, fromHex } from '../text/encoded-bytes.ts';

export const INPUT_ENCODINGS = ['base64', 'hex'] as const;
export const OUTPUT_ENCODINGS = [
  'base64',
  'base64-unpadded',
  'base64url',
  'base64url-padded',
  'hex',
  'bytea',
  'vault',
] as const;
export type InputEncoding = (typeof INPUT_ENCODINGS)[number];
export type OutputEncoding = (typeof OUTPUT_ENCODINGS)[number];

/** A property is undefined if the text fits both of its values. */
export interface Base64Form {
  readonly kind: 'base64';
  readonly alphabet: 'base64' | 'base64url' | undefined;
  readonly isPadded: boolean | undefined;
}

interface HexForm {
  readonly kind: 'hex';
  readonly prefix: string;
  readonly suffix: string;
  readonly isUpperCase: boolean;
}

export type Form = Base64Form | HexForm | { readonly kind: 'vault' };

export interface Column {
  readonly bytes: Buffer;
  readonly form: Form;
}

const HEX: HexForm = { kind: 'hex', prefix: '', suffix: '', isUpperCase: false };

export const FORMS: Readonly<Record<OutputEncoding, Form>> = {
  base64: { kind: 'base64', alphabet: 'base64', isPadded: true },
  'base64-unpadded': { kind: 'base64', alphabet: 'base64', isPadded: false },
  base64url: { kind: 'base64', alphabet: 'base64url', isPadded: false },
  'base64url-padded': { kind: 'base64', alphabet: 'base64url', isPadded: true },
  hex: HEX,
  bytea: { ...HEX, prefix: '\\x' },
  vault: { kind: 'vault' },
};

/** No valid base64 starts with one of these. */
const PREFIXES = [
  { prefix: /^\\x/, decode: fromHex, form: FORMS.bytea },
  { prefix: /^vault:v[1-9]\d*:/, decode: fromBase64, form: FORMS.vault },
  // MySQL's JSON functions write a binary column like this, and FROM_BASE64 reads the result.
  { prefix: /^base64:type\d+:/, decode: fromBase64, form: FORMS.base64 },
] as const;

/**
 * Returns undefined if the text is malformed. Ignores line breaks, which SQL's base64 functions insert.
 * @param unprefixed is never guessed, because hex digits are valid base64 too
 */
export function decodeColumn(wrapped: string, unprefixed: InputEncoding): Column | undefined {
  const text = wrapped.replace(/[\r\n]/g, '');
  // `fromBase64` would skip it, but it shows that the column holds something else.
  if (/\s/.test(text)) return undefined;
  const known = PREFIXES.find(({ prefix }) => prefix.test(text));
  if (known !== undefined) return column(known.decode(text.replace(known.prefix, '')), known.form);
  if (unprefixed === 'hex') return hexColumn(text);
  return column(fromBase64(text), { kind: 'base64', alphabet: alphabetOf(text), isPadded: paddingOf(text) });
}

/** Returns undefined if the text depends on a property that the form leaves open. */
export function encodeColumn(bytes: Uint8Array, form: Form, keyVersion: number): string | undefined {
  if (form.kind === 'vault') return `vault:v${keyVersion}:${bytes.toBase64()}`;
  if (form.kind === 'hex') {
    const digits = bytes.toHex();
    return `${form.prefix}${form.isUpperCase ? digits.toUpperCase() : digits}${form.suffix}`;
  }
  const { alphabet, isPadded } = form;
  if (alphabet === undefined) return undefined;
  if (isPadded === undefined && bytes.length % 3 !== 0) return undefined;
  return bytes.toBase64({ alphabet, omitPadding: isPadded === false });
}

export function looksLikeHex(text: string): boolean {
  return text !== '' && hexColumn(text) !== undefined;
}

function alphabetOf(text: string): Base64Form['alphabet'] {
  if (/[-_]/.test(text)) return 'base64url';
  return /[+/]/.test(text) ? 'base64' : undefined;
}

function paddingOf(text: string): boolean | undefined {
  if (text.endsWith('=')) return true;
  return text.length % 4 === 0 ? undefined : false;
}

function column(bytes: Buffer | undefined, form: Form): Column | undefined {
  return bytes && { bytes, form };
}

/** Accepts `C0DE`, and SQL's `0xC0DE` and `X'C0DE'`. */
function hexColumn(text: string): Column | undefined {
  const literal = /^(x')(.*)(')$/i.exec(text) ?? /^(0x)(.*)$/i.exec(text);
  const [, prefix = '', digits = text, suffix = ''] = literal ?? [];
  return column(fromHex(digits), { kind: 'hex', prefix, suffix, isUpperCase: /[A-F]/.test(digits) });
}
