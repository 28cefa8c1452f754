/** Parses digests that users type or paste. */

import { fromBase64, fromHex } from '../../common/text/encoded-bytes.ts';

/** Decodes a SHA-256, SHA-384 or SHA-512 digest from hex, base64 or base64url. Allows colons and a `sha256:` or `0x` prefix. */
export function digestBytes(text: string): Buffer | undefined {
  const bare = text.replace(/^sha(256|384|512)[:-]/i, '');
  const hex = bare.replace(/^0x/i, '').replaceAll(':', '');
  const isHex = /^[0-9a-f]+$/i.test(hex);
  const bytes = isHex ? fromHex(hex) : fromBase64(bare);
  if (bytes === undefined || /\s/.test(bare)) return undefined;
  // 64 characters are far more often a mistyped SHA-256 in hex than a SHA-384 in base64.
  const lengths = isHex || bare !== text ? [32, 48, 64] : [32, 64];
  return lengths.includes(bytes.length) ? bytes : undefined;
}
