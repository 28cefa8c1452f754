/** Verifies votes signed as JWS (RFC 7515, RFC 7797), for approvers who use a key file or their own signing service. */

import { createPublicKey, type KeyObject } from 'node:crypto';
import { decodeProtectedHeader } from 'jose/decode/protected_header';
import { JOSEError } from 'jose/errors';
import { flattenedVerify } from 'jose/jws/flattened/verify';
import { canonicalAlgorithmName } from '../../../hsm-adapters/algorithms.ts';
import { jwkKindFor } from '../../../policy/load/approver-key.ts';
import { rsaProblem } from '../../../policy/names/rsa-limits.ts';
import { JWS_TYPE } from '../request/approval-request.ts';

const MAX_JWS_BYTES = 40 * 1024;

export class JwsFormatError extends Error {
  override readonly name = 'JwsFormatError';
}

/** Other headers are rejected: they are either unknown or supply a key, and only enrolled keys are trusted. */
const HEADER_MEMBERS = new Set(['alg', 'typ', 'kid', 'crit', 'b64']);

interface JwsParts {
  readonly header: string;
  readonly payload: string;
  readonly signature: string;
  readonly algorithm: string;
  readonly isUnencoded: boolean;
}

/** @throws JwsFormatError */
function parse(compact: string): JwsParts {
  if (compact.length > MAX_JWS_BYTES) throw new JwsFormatError('is too long for a signature');
  const parts = compact.trim().split('.');
  const [header, payload, signature] = parts;
  if (
    parts.length !== 3 ||
    !parts.every((part) => /^[A-Za-z0-9_-]*$/.test(part)) ||
    header === '' ||
    signature === ''
  )
    throw new JwsFormatError('is not a compact JWS');
  let members: ReturnType<typeof decodeProtectedHeader>;
  try {
    members = decodeProtectedHeader({ protected: header!, signature: signature! });
  } catch (cause) {
    throw new JwsFormatError('has a header that is not JSON', { cause });
  }
  for (const name of Object.keys(members)) {
    if (!HEADER_MEMBERS.has(name))
      throw new JwsFormatError(`has the unsupported header \`${name.slice(0, 32)}\``);
  }
  const { alg, typ, b64 } = members;
  if (alg === undefined || jwkKindFor(alg) === undefined)
    throw new JwsFormatError('uses an unsupported algorithm');
  if (typ !== JWS_TYPE) throw new JwsFormatError(`has a \`typ\` other than ${JWS_TYPE}`);
  return {
    header: header!,
    payload: payload!,
    signature: signature!,
    algorithm: alg,
    isUnencoded: b64 === false,
  };
}

/**
 * The payload may be attached, or detached with or without encoding. `enrolled` is a public JWK as JSON. @throws
 * JwsFormatError if the JWS or the key is malformed
 */
export async function verifyJws(compact: string, enrolled: string, document: string): Promise<boolean> {
  const { header, payload, signature, algorithm, isUnencoded } = parse(compact);
  const encoded = Buffer.from(document).toString('base64url');
  if (payload !== '' && (isUnencoded || payload !== encoded)) return false;
  const jwk = JSON.parse(enrolled) as { readonly alg?: string; readonly kty?: string; readonly crv?: string };
  if (jwk.alg !== undefined && canonicalAlgorithmName(jwk.alg) !== canonicalAlgorithmName(algorithm))
    return false;
  const key = jwkToKey(enrolled);
  // RFC 7518, section 3; RFC 8037; RFC 9864.
  if (jwkKindFor(algorithm) !== (jwk.crv ?? jwk.kty)) return false;
  const { modulusLength = 0, publicExponent = 0n } = key.asymmetricKeyDetails ?? {};
  if (key.asymmetricKeyType === 'rsa' && rsaProblem(modulusLength, publicExponent) !== undefined)
    return false;
  try {
    await flattenedVerify({ protected: header, payload: isUnencoded ? document : encoded, signature }, key, {
      algorithms: [algorithm],
    });
    return true;
  } catch (error) {
    if (error instanceof JOSEError) return false;
    throw error;
  }
}

/** Removes the payload. Verifiers already have the document, and an audit entry has no space for a second copy. */
export function detached(compact: string): string {
  const [header, , signature] = compact.trim().split('.');
  return `${header}..${signature}`;
}

/** Returns the unverified payload, or undefined if it is detached. */
export function payloadOf(compact: string): string | undefined {
  const [, payload = ''] = compact.trim().split('.');
  return payload === '' ? undefined : Buffer.from(payload, 'base64url').toString('utf8');
}

/** @throws JwsFormatError */
export function jwkToKey(enrolled: string): KeyObject {
  try {
    return createPublicKey({ key: JSON.parse(enrolled) as object as never, format: 'jwk' });
  } catch (cause) {
    throw new JwsFormatError('is enrolled with a key that is not a public JWK', { cause });
  }
}
