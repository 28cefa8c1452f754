/** Splits a file of certificates, CRLs or requests into its DER items, whether the file is PEM or DER. */

import { decodeText, InputFileError } from '../../text/decode.ts';

interface DerItem {
  /** The PEM label. Undefined in a DER file. */
  readonly label?: string;
  readonly der: Buffer;
}

export const SEQUENCE = 0x30;

/**
 * @returns no items if the file is neither PEM nor a series of DER structures
 * @throws InputFileError for a PEM block without its END line
 */
export function derItems(bytes: Buffer, file: string): DerItem[] {
  const items: DerItem[] = [];
  let at = 0;
  while (at < bytes.length) {
    const end = derElement(bytes, at, SEQUENCE)?.end;
    if (end === undefined || end > bytes.length) break;
    items.push({ der: bytes.subarray(at, end) });
    at = end;
  }
  if (items.length > 0 && /^\s*$/.test(bytes.toString('latin1', at))) return items;
  // A BEGIN line that is commented out starts no block.
  const text = (textIn(bytes, file) ?? '').replaceAll(/^[ \t]*#.*/gm, '');
  const blocks = [...text.matchAll(/-----BEGIN ([A-Z0-9 ]+)-----(.*?)(?:-----(END) \1|(?=-----BEGIN )|$)/gs)];
  if (blocks.some(([, , , end]) => end === undefined))
    throw new InputFileError(`${file} has a PEM block without its END line: the file may be cut off`);
  return blocks.map(([, label, body]) => ({ label: label!, der: Buffer.from(body!, 'base64') }));
}

/** Decodes a file that may be binary. @returns undefined if it is @throws InputFileError for UTF-16 without a byte-order mark */
export function textIn(bytes: Buffer, file: string): string | undefined {
  try {
    return decodeText(bytes, file);
  } catch (error) {
    if (/^\0?(?:[\t-~]\0){16}/.test(bytes.toString('latin1', 0, 33))) throw error;
    return undefined;
  }
}

/** Where the content of the DER element at that offset lies; undefined when there is none with that tag. */
export function derElement(der: Buffer, at: number, tag: number): { start: number; end: number } | undefined {
  const first = der[at + 1] ?? 0;
  const lengthBytes = Math.max(0, first - 0x80);
  const start = at + 2 + lengthBytes;
  if (der[at] !== tag || lengthBytes > 4 || start > der.length) return undefined;
  return { start, end: start + (lengthBytes === 0 ? first : der.readUIntBE(at + 2, lengthBytes)) };
}
