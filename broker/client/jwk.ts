/** Parses the JWKs (RFC 7517) that the broker returns. */

import { LastmileError } from './transport/errors.ts';

/** @throws LastmileError PROTOCOL_MISMATCH */
export function readJwk(text: string): Readonly<Record<string, unknown>> {
  try {
    return JSON.parse(text) as Record<string, unknown>;
  } catch (cause) {
    throw new LastmileError('PROTOCOL_MISMATCH', 'the response has a JWK that is not JSON', {
      code: 'INTERNAL',
      performed: 'no',
      cause,
    });
  }
}
