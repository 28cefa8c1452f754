/** Encodes values, public keys and signatures in SSH's wire format (RFC 4251, 4253, 5656, 8332 and 8709). */

import type { Curve, SignatureAlgorithm } from '../base/algorithms.ts';

type Jwk = Readonly<Record<string, unknown>>;

/** The SSH signature algorithm for each JOSE algorithm that has one. SHA-1 (`ssh-rsa`) is deliberately absent. */
export const SSH_ALGORITHMS = supported({
  ES256: 'ecdsa-sha2-nistp256',
  ES384: 'ecdsa-sha2-nistp384',
  ES512: 'ecdsa-sha2-nistp521',
  Ed25519: 'ssh-ed25519',
  EdDSA: 'ssh-ed25519',
  RS256: 'rsa-sha2-256',
  RS384: undefined,
  RS512: 'rsa-sha2-512',
  PS256: undefined,
  PS384: undefined,
  PS512: undefined,
  'ML-DSA-44': undefined,
  'ML-DSA-65': undefined,
  'ML-DSA-87': undefined,
  ES256K: undefined,
} satisfies Record<SignatureAlgorithm | 'EdDSA', string | undefined>);

const SSH_CURVES = supported({
  'P-256': 'nistp256',
  'P-384': 'nistp384',
  'P-521': 'nistp521',
  secp256k1: undefined,
} satisfies Record<Curve, string | undefined>);

function supported(names: Record<string, string | undefined>): ReadonlyMap<string, string> {
  return new Map(Object.entries(names).filter((row): row is [string, string] => row[1] !== undefined));
}

export function sshUint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

export function sshString(value: Uint8Array | string): Buffer {
  const bytes = Buffer.from(value as Uint8Array);
  return Buffer.concat([sshUint32(bytes.length), bytes]);
}

/** Encodes each value as a string, and concatenates them. */
export const sshStrings = (...values: (Uint8Array | string)[]): Buffer =>
  Buffer.concat(values.map(sshString));

/** Returns the content of the mpint for an unsigned big-endian number. */
function mpint(magnitude: Uint8Array): Uint8Array {
  const first = magnitude.findIndex((byte) => byte !== 0);
  if (first < 0) return new Uint8Array();
  const digits = magnitude.subarray(first);
  return digits[0]! < 0x80 ? digits : Buffer.concat([Buffer.of(0), digits]);
}

/** Returns the public key blob, or undefined if SSH has no such key type. */
export function sshKeyBlob(jwk: Jwk): Buffer | undefined {
  const member = (name: string): Buffer => Buffer.from(String(jwk[name]), 'base64url');
  if (jwk['kty'] === 'RSA') return sshStrings('ssh-rsa', mpint(member('e')), mpint(member('n')));
  if (jwk['crv'] === 'Ed25519') return sshStrings('ssh-ed25519', member('x'));
  const curve = SSH_CURVES.get(String(jwk['crv']));
  if (curve === undefined) return undefined;
  const point = Buffer.concat([Buffer.of(4), member('x'), member('y')]);
  return sshStrings(`ecdsa-sha2-${curve}`, curve, point);
}

/**
 * Returns the signature blob.
 * @param name a value of `SSH_ALGORITHMS`
 * @param signature in JOSE's format, which is r‖s for ECDSA
 */
export function sshSignatureBlob(name: string, signature: Uint8Array): Buffer {
  if (!name.startsWith('ecdsa-')) return sshStrings(name, signature);
  const half = signature.length / 2;
  return sshStrings(name, sshStrings(mpint(signature.subarray(0, half)), mpint(signature.subarray(half))));
}
