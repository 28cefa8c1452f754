/** Signs DSSE v1 envelopes with a key file, and verifies them, including those from `lastmile sign-dsse`. */

import { constants, type KeyObject, sign, verify } from 'node:crypto';
import { z } from 'zod';
import { ReleaseError } from './release-error.ts';

const envelopeSchema = z.object({
  payloadType: z.string(),
  payload: z.base64(),
  signatures: z.array(z.object({ sig: z.base64() })),
});

const HASH_OF_CURVE: Readonly<Record<string, string>> = {
  prime256v1: 'sha256',
  secp384r1: 'sha384',
  secp521r1: 'sha512',
};

/**
 * Returns the signed envelope as JSON.
 * @throws ReleaseError (`KEY_UNUSABLE`)
 */
export function signedEnvelope(payloadType: string, payload: Buffer, key: KeyObject): string {
  const signatures = [
    { sig: sign(hashFor(key), preAuthEncoding(payloadType, payload), key).toString('base64') },
  ];
  return `${JSON.stringify({ payloadType, payload: payload.toString('base64'), signatures })}\n`;
}

/**
 * Returns the payload if one of `keys` signed it and it has the expected type.
 * @throws ReleaseError
 */
export function verifiedPayload(
  envelope: Uint8Array,
  payloadType: string,
  keys: readonly KeyObject[],
): Buffer {
  const found = parsed(envelopeSchema, envelope, 'a DSSE envelope');
  const payload = Buffer.from(found.payload, 'base64');
  const message = preAuthEncoding(found.payloadType, payload);
  const isSignedBy = (key: KeyObject): boolean => {
    const hash = hashFor(key);
    // An envelope does not name its algorithm, so try both RSA paddings.
    const forms =
      key.asymmetricKeyType === 'rsa' ? [key, { key, padding: constants.RSA_PKCS1_PSS_PADDING }] : [key];
    return found.signatures.some(({ sig }) =>
      forms.some((form) => verify(hash, message, form, Buffer.from(sig, 'base64'))),
    );
  };
  if (!keys.some(isSignedBy))
    throw new ReleaseError(
      'SIGNATURE_INVALID',
      'the provenance was changed, or signed with another key: do not install it',
    );
  if (found.payloadType !== payloadType)
    throw new ReleaseError(
      'MALFORMED',
      `the signed payload has type ${JSON.stringify(found.payloadType)}, not ${payloadType}`,
    );
  return payload;
}

/** @throws ReleaseError (`MALFORMED`) */
export function parsed<T>(schema: z.ZodType<T>, json: Uint8Array, what: string): T {
  try {
    return schema.parse(JSON.parse(new TextDecoder().decode(json)));
  } catch (error) {
    const why = error instanceof z.ZodError ? z.prettifyError(error) : 'it is not JSON';
    throw new ReleaseError('MALFORMED', `this is not ${what}: ${why}`, error);
  }
}

/** Returns DSSE's pre-authentication encoding: the bytes that are signed. */
function preAuthEncoding(payloadType: string, payload: Buffer): Buffer {
  const head = `DSSEv1 ${Buffer.byteLength(payloadType)} ${payloadType} ${payload.length} `;
  return Buffer.concat([Buffer.from(head), payload]);
}

function hashFor({ asymmetricKeyType: type, asymmetricKeyDetails: details }: KeyObject): string | null {
  if (type === 'ed25519') return null;
  if (type === 'rsa' && (details?.modulusLength ?? 0) >= 2048) return 'sha256';
  const hash = HASH_OF_CURVE[details?.namedCurve ?? ''];
  if (hash !== undefined) return hash;
  throw new ReleaseError(
    'KEY_UNUSABLE',
    'a release key must be Ed25519, ECDSA on P-256, P-384 or P-521, or RSA with at least 2048 bits',
  );
}
