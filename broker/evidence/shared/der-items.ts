/** Splits a file of certificates, CRLs or requests into its DER items, whether the file is PEM or DER. */

import { decodePem, InputFileError } from '../../base/decode.ts';
import { derElement } from '../../common/text/der.ts';
import { pastedPemBlocks } from '../../common/text/pem.ts';

interface DerItem {
  /** The PEM label. Undefined in a DER file. */
  readonly label?: string;
  readonly der: Buffer;
}

export const SEQUENCE = 0x30;

/** Returns no items if the file is neither PEM nor DER. @throws InputFileError for a PEM block without its END line */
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
  return pastedPemBlocks(textIn(bytes, file) ?? '').map((block) => {
    if (block.body === undefined)
      throw new InputFileError(`${file} has a PEM block without its END line: the file may be cut off`);
    return { label: block.label, der: Buffer.from(block.body, 'base64') };
  });
}

/** Returns undefined for a file that is not text. @throws InputFileError for UTF-16 without a byte-order mark */
export function textIn(bytes: Buffer, file: string): string | undefined {
  try {
    return decodePem(bytes, file);
  } catch (error) {
    // Taken for a binary signature, such text would be reported as never signed.
    if (/^\0?(?:[\t-~]\0){16}/.test(bytes.toString('latin1', 0, 33))) throw error;
    return undefined;
  }
}
