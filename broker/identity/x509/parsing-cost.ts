/** Limits the cost of parsing a certificate, since parsing happens before the sender is authenticated. */

import { uncheckedSpan } from '../../common/text/der.ts';

/** A typical certificate takes about 100 steps, and one with an 8192-bit RSA key up to 250. */
const MAX_STEPS = 512;
const BYTES_PER_STEP = 16;
const [BIT_STRING, OCTET_STRING, CONSTRUCTED] = [0x03, 0x04, 0x20];
/** INTEGER, OBJECT IDENTIFIER, RELATIVE-OID and `registeredID`, which are converted piece by piece. */
const NUMBERS = [0x02, 0x06, 0x0d, 0x88];

/**
 * True if parsing takes at most `MAX_STEPS`: one per ASN.1 element and one per 16 bytes of a number. Like the parser,
 * it accepts any BER (X.690, section 8.1) and descends into strings, which contain keys and extensions. It does not
 * validate the bytes.
 */
export function isCheapToParse(der: Uint8Array): boolean {
  let steps = 0;
  const parts = [der];
  for (const bytes of parts) {
    for (let at = 0; at + 1 < bytes.length;) {
      let tag = bytes[at++]!;
      if ((tag & 0x1f) === 0x1f) {
        while ((bytes[at] ?? 0) >= 0x80) at++;
        tag = (tag & 0xe0) | ((bytes[at++] ?? 0) & 0x1f);
      }
      const { start, end } = uncheckedSpan(bytes, at);
      // A constructed element's children follow directly, so its declared length is ignored.
      const content = bytes.subarray(start, tag & CONSTRUCTED ? start : end);
      at = start + content.length;
      if (tag === BIT_STRING || tag === OCTET_STRING)
        parts.push(content.subarray(tag === BIT_STRING ? 1 : 0));
      steps += 1 + (NUMBERS.includes(tag) ? content.length / BYTES_PER_STEP : 0);
      if (steps > MAX_STEPS) return false;
    }
  }
  return true;
}
