/** Creates and verifies signatures by a workload's own key, such as Attest's `key_signature`. */

import { constants, hash, type KeyObject, type SigningOptions, sign, verify } from 'node:crypto';

/** A key's JWS signature parameters (RFC 7518, section 3; RFC 9864). */
interface KeyAlgorithm {
  readonly alg: 'ES256' | 'ES384' | 'ES512' | 'PS256' | 'Ed25519';
  readonly digest: string | null;
  readonly options: SigningOptions;
}

const RAW = { dsaEncoding: 'ieee-p1363' } as const;
const PSS = { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 };
/** Indexed by curve name or key type. */
const ALGORITHMS: Readonly<Record<string, KeyAlgorithm>> = {
  prime256v1: { alg: 'ES256', digest: 'sha256', options: RAW },
  secp384r1: { alg: 'ES384', digest: 'sha384', options: RAW },
  secp521r1: { alg: 'ES512', digest: 'sha512', options: RAW },
  rsa: { alg: 'PS256', digest: 'sha256', options: PSS },
  ed25519: { alg: 'Ed25519', digest: null, options: {} },
};

export const WORKLOAD_KEYS = 'P-256, P-384, P-521, Ed25519, or RSA of 2048 to 8192 bits';

/** Returns the algorithm for a public or private key, or undefined if the key is not one of `WORKLOAD_KEYS`. */
export function algorithmOfKey(key: KeyObject): KeyAlgorithm | undefined {
  const { namedCurve, modulusLength = 2048, publicExponent = 65537n } = key.asymmetricKeyDetails ?? {};
  // The upper bounds stop an unauthenticated peer from making verification arbitrarily slow.
  if (modulusLength < 2048 || modulusLength > 8192 || publicExponent < 65537n || publicExponent >= 1n << 32n)
    return undefined;
  return ALGORITHMS[namedCurve ?? key.asymmetricKeyType ?? ''];
}

/** @throws TypeError when the key is not one of `WORKLOAD_KEYS` */
export function signWithKey(key: KeyObject, bytes: Uint8Array): Buffer {
  const algorithm = algorithmOfKey(key);
  if (algorithm === undefined) throw new TypeError(`a workload's key must be ${WORKLOAD_KEYS}`);
  return sign(algorithm.digest, bytes, { key, ...algorithm.options });
}

export function verifyWithKey(key: KeyObject, bytes: Uint8Array, signature: Uint8Array): boolean {
  const algorithm = algorithmOfKey(key);
  return algorithm !== undefined && verify(algorithm.digest, bytes, { key, ...algorithm.options }, signature);
}

interface Evidence {
  readonly kind: string;
  readonly content: Uint8Array;
}

/** Builds the bytes that `key_signature` signs. See AttestRequest in attestation.proto. */
export function attestSigningInput(request: {
  readonly challenge: Uint8Array;
  readonly evidence: readonly Evidence[];
  readonly subjectToken?: Evidence | null | undefined;
  readonly bindToKey: boolean;
  readonly statementSubject?: string;
}): Buffer {
  const line = ({ kind, content }: Evidence): string => `${kind} ${hash('sha256', content)}`;
  return Buffer.from(
    [
      'lastmile-attest-v1',
      Buffer.from(request.challenge).toString('hex'),
      request.bindToKey ? 'key' : 'certificate',
      ...request.evidence.map(line),
      ...(request.subjectToken ? [`subject ${line(request.subjectToken)}`] : []),
      ...(request.statementSubject ? [`statement-subject ${request.statementSubject}`] : []),
    ].join('\n'),
  );
}

/** Builds the bytes that both keys of a renewal sign, from DER. See RenewCertificateRequest in attestation.proto. */
export function renewalSigningInput(certificate: Uint8Array, newPublicKey: Uint8Array): Buffer {
  return Buffer.from(`lastmile-renew-v1\n${hash('sha256', certificate)}\n${hash('sha256', newPublicKey)}`);
}

/** Returns the base64url SHA-256 JWK thumbprint (RFC 7638) of a public or private key, as used in `jkt`. */
export function keyThumbprint(key: KeyObject): string {
  const { crv, e, kty, n, x, y } = key.export({ format: 'jwk' });
  return hash('sha256', JSON.stringify({ crv, e, kty, n, x, y }), 'base64url');
}
