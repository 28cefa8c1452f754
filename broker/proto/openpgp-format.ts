/** Encodes what a version 4 OpenPGP signature covers (RFC 9580), identically in the broker and in the agent. */

import { createHash } from 'node:crypto';
import type { Curve, SignatureAlgorithm } from '../base/algorithms.ts';

export const HASH_IDS: Readonly<Record<string, number>> = { SHA512: 10, SHA384: 9, SHA256: 8 };

/** The hash of each algorithm that OpenPGP signatures can use. */
export const SIGNING_HASHES: ReadonlyMap<string, string | undefined> = new Map(
  Object.entries({
    ES256: 'SHA256',
    ES384: 'SHA384',
    ES512: 'SHA512',
    Ed25519: undefined,
    RS256: 'SHA256',
    RS384: 'SHA384',
    RS512: 'SHA512',
    PS256: undefined,
    PS384: undefined,
    PS512: undefined,
    'ML-DSA-44': undefined,
    'ML-DSA-65': undefined,
    'ML-DSA-87': undefined,
    ES256K: undefined,
  } satisfies Record<SignatureAlgorithm, string | undefined>),
);

export const RSA = 1;
export const ECDSA = 19;
/** Object identifiers, each after its length. */
export const CURVES: Readonly<Record<string, string | undefined>> = {
  'P-256': '082a8648ce3d030107',
  'P-384': '052b81040022',
  'P-521': '052b81040023',
  secp256k1: undefined,
} satisfies Record<Curve, string | undefined>;
const CREATED = 2;
const ISSUER_ID = 16;
const ISSUER = 33;

/** Its body is the version, four bytes of creation time, and the `keyMaterial`. */
interface KeyPacket {
  readonly body: Buffer;
}

export function uint(bytes: number, value: number): Buffer {
  const out = Buffer.alloc(bytes);
  out.writeUIntBE(value, 0, bytes);
  return out;
}

/** Encodes a positive integer. Strict verifiers reject leading zeros. */
export function mpi(value: Uint8Array): Buffer {
  const digits = value.subarray(value.findIndex((byte) => byte !== 0));
  return Buffer.concat([uint(2, 8 * digits.length + 24 - Math.clz32(digits[0]!)), digits]);
}

export function withLength(body: Buffer): Buffer {
  const { length } = body;
  if (length < 192) return Buffer.concat([uint(1, length), body]);
  return Buffer.concat([
    length < 8384 ? uint(2, 0xc000 + length - 192) : uint(5, 0xff00000000 + length),
    body,
  ]);
}

export function subpacket(type: number, value: Iterable<number>): Buffer {
  return withLength(Buffer.of(type, ...value));
}

/** @param hashed a signature packet, up to the end of its hashed subpackets */
export function trailerOf(hashed: Buffer): Buffer {
  return Buffer.concat([hashed, Buffer.of(4, 0xff), uint(4, hashed.length)]);
}

/** Returns the algorithm and the numbers of a key packet, or undefined for an unsupported key type. */
export function keyMaterial(jwk: Readonly<Record<string, unknown>>): Buffer | undefined {
  const part = (name: string): Buffer => Buffer.from(String(jwk[name]), 'base64url');
  if (jwk['kty'] === 'RSA') return Buffer.concat([uint(1, RSA), mpi(part('n')), mpi(part('e'))]);
  const curve = CURVES[String(jwk['crv'])];
  if (curve === undefined) return undefined;
  return Buffer.of(ECDSA, ...Buffer.from(curve, 'hex'), ...mpi(Buffer.of(4, ...part('x'), ...part('y'))));
}

/** Returns a key as fingerprints and signatures hash it. */
export function hashedKey({ body }: KeyPacket): Buffer {
  return Buffer.concat([Buffer.of(0x99), uint(2, body.length), body]);
}

export function fingerprint(key: KeyPacket): Buffer {
  return createHash('sha1').update(hashedKey(key)).digest();
}

/** Returns a signature packet up to the end of its hashed subpackets, which start with the time and the issuer. */
export function hashedPart(
  key: KeyPacket,
  type: number,
  hash: string,
  time: number,
  subpackets: readonly Uint8Array[],
): Buffer {
  const issuer = fingerprint(key);
  const area = Buffer.concat([
    subpacket(CREATED, uint(4, time)),
    subpacket(ISSUER, [4, ...issuer]),
    subpacket(ISSUER_ID, issuer.subarray(-8)),
    ...subpackets,
  ]);
  return Buffer.concat([Buffer.of(4, type, key.body[5]!, HASH_IDS[hash]!), uint(2, area.length), area]);
}

/** Completes the body of a signature packet. An ECDSA `signature` is r||s. */
export function signatureBody(hashed: Buffer, digest: Buffer, signature: Uint8Array): Buffer {
  const half = signature.length / 2;
  const integers = hashed[2] === ECDSA ? [signature.slice(0, half), signature.slice(half)] : [signature];
  return Buffer.concat([hashed, uint(2, 0), digest.subarray(0, 2), ...integers.map(mpi)]);
}
