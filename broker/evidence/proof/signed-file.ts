/** Verifies the signature of a file, which it hashes in the same pass, or of a digest. It needs no add-on. */

import { constants, createHash, createVerify, getFips, type KeyObject, verify } from 'node:crypto';
import {
  CURVE_FACTS,
  type HashName,
  ML_DSA_FACTS,
  SCHEMES,
  type SignatureAlgorithm,
} from '../../../hsm-adapters/algorithms.ts';
import type { ByteSource } from '../../client/envelope/byte-source.ts';
import { ecdsaFromDer, FACTS, normaliseEcdsa, sha256, sha256Text } from '../../keys/algorithms.ts';
import { MAX_MESSAGE_BYTES } from '../shared/message-limit.ts';
import type { GivenDigest } from './given-digest.ts';

export interface SignedFile {
  /** Undefined if only a longer digest was given. */
  readonly sha256: Buffer | undefined;
  /** The file's digest under the algorithm's own hash function, or its SHA-256 if there is none. */
  readonly digest: Buffer;
  readonly signer: KeyObject;
  /** The digest by which an audit entry identifies the signature. */
  readonly signatureDigest: string;
}

type Verified = Omit<SignedFile, 'signatureDigest'> | undefined;

/** Above this size, loading the curves costs less than hashing the file again for each key. */
const LARGE_FILE_BYTES = 32 << 20;

/** Returns undefined unless one of `keys` signed the file. An ECDSA signature may be DER or r‖s. */
export async function verifySignedFile(
  file: ByteSource | GivenDigest,
  given: Uint8Array,
  algorithm: SignatureAlgorithm,
  keys: readonly KeyObject[],
): Promise<SignedFile | undefined> {
  const { curve } = FACTS[algorithm];
  const isDer = curve !== undefined && given.length !== 2 * curve.bytes;
  const signature = isDer ? ecdsaFromDer(given, curve.bytes) : given;
  if (signature === undefined) return undefined;
  const suitable = keys.filter((key) => suits(key, algorithm));
  const verified = await verifyContent(file, signature, algorithm, suitable);
  if (verified === undefined) return undefined;
  return { ...verified, signatureDigest: sha256Text(curve ? normaliseEcdsa(signature, curve) : signature) };
}

async function verifyContent(
  file: ByteSource | GivenDigest,
  signature: Uint8Array,
  algorithm: SignatureAlgorithm,
  keys: readonly KeyObject[],
): Promise<Verified> {
  if ('digest' in file) {
    const signer = await signerOf(file, signature, algorithm, keys);
    return (
      signer && { signer, digest: file.digest, sha256: file.hash === 'sha256' ? file.digest : undefined }
    );
  }
  const { hash } = FACTS[algorithm];
  if (hash === undefined) return await verifyWhole(file, signature, keys);
  return await verifyHashed(file, signature, keys, { hash, algorithm });
}

async function signerOf(
  digest: GivenDigest,
  signature: Uint8Array,
  algorithm: SignatureAlgorithm,
  keys: readonly KeyObject[],
): Promise<KeyObject | undefined> {
  // The curves take time to load, and a small file does not need them.
  const { signerOfDigest } = await import('./signed-digest.ts');
  return signerOfDigest(digest, signature, algorithm, keys);
}

function suits(key: KeyObject, algorithm: SignatureAlgorithm): boolean {
  const row = SCHEMES[algorithm];
  const type: string | undefined = key.asymmetricKeyType;
  switch (row.scheme) {
    case 'ecdsa':
      return type === 'ec' && key.asymmetricKeyDetails?.namedCurve === CURVE_FACTS[row.curve].opensslName;
    case 'eddsa':
      return type === 'ed25519';
    case 'ml-dsa':
      return type === ML_DSA_FACTS[row.set].opensslName;
    case 'pkcs1':
    case 'pss':
      return type === 'rsa';
    default:
      return row satisfies never;
  }
}

async function verifyWhole(
  file: ByteSource,
  signature: Uint8Array,
  keys: readonly KeyObject[],
): Promise<Verified> {
  const message = await file.read(MAX_MESSAGE_BYTES + 1);
  if (message.length > MAX_MESSAGE_BYTES) return undefined;
  const signer = keys.find((key) => verify(null, message, key, signature));
  const digest = sha256(message);
  return signer && { signer, digest, sha256: digest };
}

async function verifyHashed(
  file: ByteSource,
  signature: Uint8Array,
  keys: readonly KeyObject[],
  { hash, algorithm }: { readonly hash: HashName; readonly algorithm: SignatureAlgorithm },
): Promise<Verified> {
  const own = createHash(hash);
  const plain = hash === 'sha256' ? undefined : createHash('sha256');
  const checks = keys.map((key) => ({ key, verifier: createVerify(hash) }));
  // In FIPS mode, only OpenSSL may verify, and it takes no digest.
  const limit = getFips() === 1 ? Infinity : LARGE_FILE_BYTES;
  let size = 0;
  await file.lendRest((piece) => {
    own.update(piece);
    plain?.update(piece);
    size += piece.length;
    if (size > limit) return;
    for (const { verifier } of checks) verifier.update(piece);
  });
  const digest = own.digest();
  const options =
    SCHEMES[algorithm].scheme === 'pss'
      ? { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: constants.RSA_PSS_SALTLEN_DIGEST }
      : { dsaEncoding: 'ieee-p1363' as const };
  const signer =
    size > limit
      ? await signerOf({ hash, digest }, signature, algorithm, keys)
      : checks.find(({ key, verifier }) => verifier.verify({ key, ...options }, signature))?.key;
  return signer && { signer, digest, sha256: plain?.digest() ?? digest };
}
