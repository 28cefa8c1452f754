/** Recognises a DER private key by its outer structure, without reading the key. */

import { derElement } from '../../common/text/der.ts';
import { inside, MalformedError, soleValue, TAG } from './der-values.ts';

/** Covers PKCS#1, SEC 1 and PKCS#8, which start with the version 0 or 1, and encrypted PKCS#8. */
export function isDerPrivateKey(der: Buffer): boolean {
  try {
    const [first, second, third] = inside(soleValue(der, TAG.sequence));
    if (first === undefined || second === undefined) return false;
    if (first.tag === TAG.integer) return first.content.length === 1 && first.content.readUInt8() <= 1;
    return first.tag === TAG.sequence && second.tag === TAG.octetString && third === undefined;
  } catch (error) {
    if (error instanceof MalformedError) return false;
    throw error;
  }
}

/** Looks at each of the DER values with which a file starts. */
export function hasDerPrivateKey(bytes: Buffer): boolean {
  let at = 0;
  while (at < bytes.length) {
    const end = derElement(bytes, at, TAG.sequence)?.end;
    if (end === undefined) return false;
    if (isDerPrivateKey(bytes.subarray(at, end))) return true;
    at = end;
  }
  return false;
}
