/** Names the right call for a ciphertext that went to the wrong one. */

import { LastmileError, type LastmileReason } from '../transport/errors.ts';

export const TINK_HINT = "it looks like a Tink envelope, so decrypt it with Tink's KMS envelope AEAD";
/** The reasons with which the broker refuses a ciphertext's format or size. */
const FORMAT_REASONS: readonly LastmileReason[] = ['CIPHERTEXT_REJECTED', 'REQUEST_INVALID'];
const LENGTH_BYTES = 4;
/** A keyset may put a version byte and its key ID first. */
const KEYSET_PREFIX_BYTES = 5;

/** A Tink envelope starts with the length of its wrapped key, which is a direct ciphertext. */
export function isTinkEnvelope(ciphertext: Uint8Array): boolean {
  if (ciphertext[0] === 0) return hasAt(ciphertext, LENGTH_BYTES, 'LMc1');
  return ciphertext[0] === 1 && hasAt(ciphertext, KEYSET_PREFIX_BYTES + LENGTH_BYTES, 'LMc1');
}

/** Changes only the message of the refusal. The broker still decides on the request, and audits it. */
export async function withFormatHint<T>(
  response: Promise<T>,
  ciphertext: unknown,
  callForEnvelopes?: 'open' | 'rewrap',
): Promise<T> {
  try {
    return await response;
  } catch (error) {
    if (!(error instanceof LastmileError) || !FORMAT_REASONS.includes(error.reason)) throw error;
    // The broker names the call itself, unless the request was too large to reach it.
    if (error.message.includes('envelope')) throw error;
    const hint = hintFor(ciphertext, callForEnvelopes);
    if (hint === undefined) throw error;
    throw new LastmileError(error.reason, `${error.message}; ${hint}`, error);
  }
}

function hintFor(ciphertext: unknown, callForEnvelopes: string | undefined): string | undefined {
  if (!(ciphertext instanceof Uint8Array)) return undefined;
  if (isTinkEnvelope(ciphertext)) return TINK_HINT;
  if (callForEnvelopes === undefined || !hasAt(ciphertext, 0, 'lastmile-envelope-v')) return undefined;
  return `it is an envelope, so call \`${callForEnvelopes}\``;
}

function hasAt(bytes: Uint8Array, offset: number, text: string): boolean {
  return Buffer.from(text).equals(bytes.subarray(offset, offset + text.length));
}
