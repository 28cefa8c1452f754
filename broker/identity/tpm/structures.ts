/** Parses the TPM 2.0 structures of a quote (TPM 2.0 Library, part 2), and checks the attestation key. */

import { constants, createPublicKey, hash, type KeyObject, verify, type webcrypto } from 'node:crypto';
import { rsaProblem } from '../../../policy/names/rsa-limits.ts';
import { Failure } from '../../common/errors/failure.ts';

const ALG = { rsa: 0x01, sha256: 0x0b, null: 0x10, rsassa: 0x14, rsapss: 0x16, ecdsa: 0x18, ecc: 0x23 };
const NIST_P256 = 3;
const TPM_GENERATED_VALUE = 0xff54_4347;
const TPM_ST_ATTEST_QUOTE = 0x8018;
/** The positions in TPMA_OBJECT. Only a restricted key refuses to sign a quote that the TPM did not create. */
const REQUIRED_ATTRIBUTES = { fixedTPM: 1, fixedParent: 4, sensitiveDataOrigin: 5, restricted: 16, sign: 18 };
const DECRYPT = 1 << 17;

export interface AttestationKey {
  /** The TPM's name for the key: a digest of its public key and attributes. */
  readonly name: Buffer;
  readonly key: KeyObject;
  readonly scheme: number;
}

export function invalid(message: string, cause?: unknown): Failure {
  return new Failure('EVIDENCE_INVALID', message, { cause });
}

class Reader {
  #rest: Buffer;
  readonly #what: string;

  constructor(bytes: Buffer, what: string) {
    this.#rest = bytes;
    this.#what = what;
  }

  bytes(length: number): Buffer {
    if (length > this.#rest.length) throw invalid(`the ${this.#what} is truncated`);
    const bytes = this.#rest.subarray(0, length);
    this.#rest = this.#rest.subarray(length);
    return bytes;
  }

  uint(length: 1 | 2 | 4): number {
    return this.bytes(length).readUIntBE(0, length);
  }

  /** Reads a TPM2B. */
  sized(): Buffer {
    return this.bytes(this.uint(2));
  }

  /** Reads a P-256 coordinate or scalar, whose leading zeros a TPM may omit. */
  p256(): Buffer {
    const bytes = this.sized();
    if (bytes.length > 32) throw invalid(`the ${this.#what} has a number that is too long for P-256`);
    return Buffer.concat([Buffer.alloc(32 - bytes.length), bytes]);
  }

  end(): void {
    if (this.#rest.length > 0) throw invalid(`the ${this.#what} has trailing bytes`);
  }
}

/** Parses a TPM2B_PUBLIC. Its attributes are only claims until credential activation confirms the name. */
export function parseAttestationKey(bytes: Buffer): AttestationKey {
  const reader = new Reader(bytes, 'AK public area');
  if (reader.uint(2) !== bytes.length - 2)
    throw invalid('the AK public area is truncated or has trailing bytes');
  const type = reader.uint(2);
  if (reader.uint(2) !== ALG.sha256) throw invalid('the name algorithm of the AK is not SHA-256');
  const attributes = reader.uint(4);
  for (const [name, bit] of Object.entries(REQUIRED_ATTRIBUTES))
    if (!(attributes & (1 << bit))) throw invalid(`the AK lacks the attribute ${name}`);
  reader.sized(); // authPolicy
  if (attributes & DECRYPT || reader.uint(2) !== ALG.null) throw invalid('the AK is a decryption key');
  const scheme = reader.uint(2);
  const schemes = type === ALG.rsa ? [ALG.rsassa, ALG.rsapss] : type === ALG.ecc ? [ALG.ecdsa] : [];
  if (!schemes.includes(scheme) || reader.uint(2) !== ALG.sha256)
    throw invalid('the AK does not sign with ECDSA, RSASSA or RSA-PSS over SHA-256');
  const key = importKey(type === ALG.rsa ? readRsa(reader) : readEcc(reader));
  reader.end();
  const name = Buffer.concat([Buffer.of(0, ALG.sha256), hash('sha256', bytes.subarray(2), 'buffer')]);
  return { name, key, scheme };
}

function readRsa(reader: Reader): webcrypto.JsonWebKey {
  reader.uint(2); // keyBits
  const exponent = reader.bytes(4);
  const e = exponent.readUInt32BE() === 0 ? 'AQAB' : exponent.toString('base64url');
  return { kty: 'RSA', e, n: reader.sized().toString('base64url') };
}

function readEcc(reader: Reader): webcrypto.JsonWebKey {
  if (reader.uint(2) !== NIST_P256 || reader.uint(2) !== ALG.null)
    throw invalid('the AK is not a P-256 key without a KDF');
  const [x, y] = [reader.p256().toString('base64url'), reader.p256().toString('base64url')];
  return { kty: 'EC', crv: 'P-256', x, y };
}

function importKey(jwk: webcrypto.JsonWebKey): KeyObject {
  let key: KeyObject;
  try {
    key = createPublicKey({ key: jwk, format: 'jwk' });
  } catch (cause) {
    throw invalid('the AK is not a valid public key', cause);
  }
  const { modulusLength = 0, publicExponent = 0n } = key.asymmetricKeyDetails ?? {};
  const problem = jwk.kty === 'RSA' ? rsaProblem(modulusLength, publicExponent) : undefined;
  if (problem !== undefined) throw invalid(`the AK is an RSA key that ${problem}`);
  return key;
}

/** Verifies a TPMT_SIGNATURE. */
export function checkSignature(quote: Buffer, signature: Buffer, { key, scheme }: AttestationKey): void {
  const reader = new Reader(signature, 'quote signature');
  if (reader.uint(2) !== scheme || reader.uint(2) !== ALG.sha256)
    throw invalid('the quote signature does not use the scheme of the AK');
  const value = scheme === ALG.ecdsa ? Buffer.concat([reader.p256(), reader.p256()]) : reader.sized();
  reader.end();
  const padding = scheme === ALG.rsapss ? constants.RSA_PKCS1_PSS_PADDING : undefined;
  if (!verify('sha256', quote, { key, padding, dsaEncoding: 'ieee-p1363' }, value))
    throw invalid('the quote signature does not verify with the AK');
}

/** Parses a TPMS_ATTEST. `pcrs` is ascending, which is the order of the values in `pcrDigest`. */
export function parseQuote(bytes: Buffer): { extraData: Buffer; pcrs: number[]; pcrDigest: Buffer } {
  const reader = new Reader(bytes, 'quote');
  // A restricted key signs any outside data that does not start with this value.
  if (reader.uint(4) !== TPM_GENERATED_VALUE) throw invalid('the quote lacks the TPM_GENERATED magic value');
  if (reader.uint(2) !== TPM_ST_ATTEST_QUOTE) throw invalid('the attestation type is not a quote');
  reader.sized(); // qualifiedSigner
  const extraData = reader.sized();
  reader.bytes(17 + 8); // clockInfo and firmwareVersion
  // Several selections could list the PCRs in any order.
  if (reader.uint(4) !== 1 || reader.uint(2) !== ALG.sha256)
    throw invalid('the quote must have exactly one PCR selection, in the SHA-256 bank');
  const pcrs = [...reader.bytes(reader.uint(1))].flatMap((byte, index) =>
    [0, 1, 2, 3, 4, 5, 6, 7].filter((bit) => byte & (1 << bit)).map((bit) => index * 8 + bit),
  );
  const pcrDigest = reader.sized();
  reader.end();
  return { extraData, pcrs, pcrDigest };
}
