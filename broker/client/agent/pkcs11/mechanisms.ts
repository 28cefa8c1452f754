/** Translates PKCS#11 mechanisms and their input into the broker's algorithms and digests. */

import { createHash, type Hash } from 'node:crypto';
import { algorithmWithHash, schemeOf } from '../../../base/algorithms.ts';
import { fail } from './errors.ts';
import { EMPTY, Reader } from './wire.ts';

/** The CKM_ and CKG_ numbers that belong to each hash. */
const HASHES = [
  { name: 'sha256', bits: 256, digest: 0x250, mgf: 2, pkcs1: 0x40, pss: 0x43, ecdsa: 0x1044 },
  { name: 'sha384', bits: 384, digest: 0x260, mgf: 3, pkcs1: 0x41, pss: 0x44, ecdsa: 0x1045 },
  { name: 'sha512', bits: 512, digest: 0x270, mgf: 4, pkcs1: 0x42, pss: 0x45, ecdsa: 0x1046 },
] as const;
/** RFC 8017, section 9.2. */
const DIGEST_INFO_PREFIXES = {
  256: '3031300d060960864801650304020105000420',
  384: '3041300d060960864801650304020205000430',
  512: '3051300d060960864801650304020305000440',
};
/** CKM_RSA_PKCS, CKM_RSA_PKCS_PSS and CKM_ECDSA, by scheme. The application hashes. */
const RAW = { pkcs1: 0x1, pss: 0xd, ecdsa: 0x1041 } as const;
const DIGEST_INFO_PREFIX_BYTES = 19;
const MAX_RAW_BYTES = DIGEST_INFO_PREFIX_BYTES + 64;

type Family = keyof typeof RAW;
type HashInfo = (typeof HASHES)[number];

const MECHANISMS = new Map<number, { readonly family: Family | 'digest'; readonly hash?: HashInfo }>([
  ...(['pkcs1', 'pss', 'ecdsa'] as const).flatMap((family) => [
    [RAW[family], { family }] as const,
    ...HASHES.map((hash) => [hash[family], { family, hash }] as const),
  ]),
  ...HASHES.map((hash) => [hash.digest, { family: 'digest', hash }] as const),
]);

export const MECHANISM_TYPES: readonly number[] = [...MECHANISMS.keys()];
/** CKM_RSA_PKCS_KEY_PAIR_GEN and CKM_EC_KEY_PAIR_GEN. The token offers them only with a key pool. */
export const GENERATE = { RSA: 0x0, EC: 0x1040 } as const;

/** The version of a broker key that a key object stands for. */
export interface SigningKey {
  readonly key: string;
  readonly version: number;
  readonly algorithms: readonly string[];
  readonly signatureBytes: number;
}

/** Collects the data of one operation, in constant memory. */
export interface Input {
  /** The size of the signature or digest. */
  readonly outputBytes: number;
  update(data: Buffer): void;
  finish(): { readonly algorithm: string; readonly digest: Buffer };
}

function mechanismOf(type: number) {
  const mechanism = MECHANISMS.get(type);
  if (mechanism !== undefined) return mechanism;
  fail(
    'MECHANISM_INVALID',
    `mechanism 0x${type.toString(16)} is not supported; use ECDSA, RSA PKCS#1 v1.5 or RSA-PSS with SHA-256, SHA-384 or SHA-512`,
  );
}

/** Returns the fields of CK_MECHANISM_INFO: the smallest and largest key size, and the flags. */
export function mechanismInfo(type: number, hasPool: boolean): readonly number[] {
  const [digest, signAndVerify, generate, primeNamedUncompressed] = [0x400, 0x2800, 0x10000, 0x1900000];
  if (hasPool && type === GENERATE.RSA) return [2048, 4096, generate];
  if (hasPool && type === GENERATE.EC) return [256, 521, generate | primeNamedUncompressed];
  const { family } = mechanismOf(type);
  if (family === 'digest') return [0, 0, digest];
  return family === 'ecdsa'
    ? [256, 521, signAndVerify | primeNamedUncompressed]
    : [2048, 8192, signAndVerify];
}

export function allowedMechanisms(algorithms: readonly string[]): number[] {
  return MECHANISM_TYPES.filter((type) => {
    const { family, hash } = mechanismOf(type);
    if (family === 'digest') return false;
    if (family === 'ecdsa' || hash === undefined) return algorithms.some((one) => schemeOf(one) === family);
    return algorithms.includes(algorithmWithHash(family, hash.name));
  });
}

export function digestInput(type: number): Input {
  const { family, hash } = mechanismOf(type);
  if (family !== 'digest' || hash === undefined)
    fail('MECHANISM_INVALID', 'a signature mechanism cannot compute a digest');
  return hashed(createHash(hash.name), '', hash.bits / 8);
}

export function signatureInput(type: number, parameter: Buffer, key: SigningKey): Input {
  const { family, hash } = mechanismOf(type);
  if (family === 'digest') fail('MECHANISM_INVALID', 'a digest mechanism cannot sign');
  const curveAlgorithm = key.algorithms.find((algorithm) => schemeOf(algorithm) === 'ecdsa');
  if ((family === 'ecdsa') !== (curveAlgorithm !== undefined)) {
    fail('KEY_TYPE_INCONSISTENT', `${key.key} is not an ${family === 'ecdsa' ? 'EC' : 'RSA'} key`);
  }
  const algorithmFor = ({ name }: HashInfo): string => {
    const algorithm = curveAlgorithm ?? algorithmWithHash(family === 'pss' ? 'pss' : 'pkcs1', name);
    if (key.algorithms.includes(algorithm)) return algorithm;
    fail(
      'MECHANISM_INVALID',
      `${key.key} does not allow ${algorithm}; choose the hash and padding of ${key.algorithms.join(' or ')}`,
    );
  };
  const pssHash = family === 'pss' ? checkedPssHash(parameter, hash) : undefined;
  if (hash !== undefined) return hashed(createHash(hash.name), algorithmFor(hash), key.signatureBytes);
  if (pssHash !== undefined) algorithmFor(pssHash);

  let data = EMPTY;
  return {
    outputBytes: key.signatureBytes,
    update(part) {
      if (data.length + part.length > MAX_RAW_BYTES)
        fail('DATA_LEN_RANGE', 'this mechanism signs a digest; hash the data first');
      data = Buffer.concat([data, part]);
    },
    // The digest is never padded or truncated, so that the audit log holds the application's own bytes.
    finish() {
      const digest = family === 'pkcs1' ? data.subarray(DIGEST_INFO_PREFIX_BYTES) : data;
      const used = (pssHash ? [pssHash] : HASHES).find(({ bits }) => bits === 8 * digest.length);
      const prefix = used && DIGEST_INFO_PREFIXES[used.bits];
      if (family === 'pkcs1' && prefix !== data.toString('hex', 0, DIGEST_INFO_PREFIX_BYTES)) {
        fail('DATA_INVALID', 'CKM_RSA_PKCS signs only a DigestInfo of SHA-256, SHA-384 or SHA-512');
      }
      if (used === undefined)
        fail(
          'DATA_LEN_RANGE',
          `${digest.length} bytes are not a digest of SHA-${pssHash?.bits ?? '256, SHA-384 or SHA-512'}`,
        );
      return { algorithm: algorithmFor(used), digest };
    },
  };
}

function hashed(hash: Hash, algorithm: string, outputBytes: number): Input {
  return {
    outputBytes,
    update: (data) => hash.update(data),
    finish: () => ({ algorithm, digest: hash.digest() }),
  };
}

/** The broker's PS algorithms use one hash for the message and MGF1, and a salt of that hash's length. */
function checkedPssHash(parameter: Buffer, mechanismHash: HashInfo | undefined): HashInfo {
  // Newer clients put a presence byte before the three values, without a change of protocol version.
  if (parameter.length !== 24 && parameter.length !== 25)
    fail('MECHANISM_PARAM_INVALID', 'RSA-PSS needs CK_RSA_PKCS_PSS_PARAMS');
  const values = new Reader(parameter.subarray(-24));
  const [digest, mgf, salt] = [values.ulong(), values.ulong(), values.ulong()];
  const hash = HASHES.find((one) => one.digest === digest && one.mgf === mgf);
  if (hash === undefined || hash !== (mechanismHash ?? hash))
    fail(
      'MECHANISM_PARAM_INVALID',
      'RSA-PSS needs the same hash for the message and MGF1: SHA-256, SHA-384 or SHA-512',
    );
  if (salt !== hash.bits / 8)
    fail(
      'MECHANISM_PARAM_INVALID',
      `the RSA-PSS salt must have ${hash.bits / 8} bytes, not ${salt}; with OpenSSL, add -sigopt rsa_pss_saltlen:digest`,
    );
  return hash;
}
