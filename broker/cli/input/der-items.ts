/** Splits a file of certificates, CRLs or requests into its DER items, whether the file is PEM or DER. */

import { derElement, pemBlocks } from '../../identity/x509/pem.ts';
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
    if (end === undefined) break;
    items.push({ der: bytes.subarray(at, end) });
    at = end;
  }
  if (items.length > 0 && /^\s*$/.test(bytes.toString('latin1', at))) return items;
  // Unlike a trust bundle, this PEM may be indented or on one line. A line that is commented out still starts no block.
  const text = (textIn(bytes, file) ?? '')
    .replaceAll(/^[ \t]*#.*/gm, '')
    .replaceAll(/-----(?:BEGIN|END) [A-Z0-9 ]+-----/g, '\n$&\n');
  return [...pemBlocks(text)].flatMap((block) => {
    if ('problem' in block) return [];
    if (block.body === undefined)
      throw new InputFileError(`${file} has a PEM block without its END line: the file may be cut off`);
    return { label: block.label, der: Buffer.from(block.body, 'base64') };
  });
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
