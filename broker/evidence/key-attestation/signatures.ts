/** Checks the signatures in evidence, and limits the search for chains, so that hostile certificates cause bounded work. */

import { type KeyObject, verify, X509Certificate } from 'node:crypto';
import { rsaProblem } from '../../../policy/names/rsa-limits.ts';
import type { Certificate, Signed } from './certificate.ts';
import { inside, MalformedError, oid, soleValue, TAG, tagged } from './der-values.ts';
import { tooMuch } from './refusals.ts';

const MAX_CHECKS = 10_000;
const MAX_DEAD_ENDS = 10_000;

export const RSA_SHA256: string = oid('1.2.840.113549.1.1.11');

const ALGORITHMS = new Map([
  [RSA_SHA256, { keyType: 'rsa', digest: 'sha256' }],
  [oid('1.2.840.113549.1.1.12'), { keyType: 'rsa', digest: 'sha384' }],
  [oid('1.2.840.113549.1.1.13'), { keyType: 'rsa', digest: 'sha512' }],
  [oid('1.2.840.10045.4.3.2'), { keyType: 'ec', digest: 'sha256' }],
  [oid('1.2.840.10045.4.3.3'), { keyType: 'ec', digest: 'sha384' }],
  [oid('1.2.840.10045.4.3.4'), { keyType: 'ec', digest: 'sha512' }],
]);

const CURVE_BYTES = new Map([
  ['prime256v1', 32],
  ['secp384r1', 48],
  ['secp521r1', 66],
]);

export function hasKnownAlgorithm({ algorithm }: Signed): boolean {
  return ALGORITHMS.has(algorithm);
}

export class SignatureChecker {
  #checks = 0;
  #deadEnds = 0;

  /** Counts a chain that was given up, which may have needed no signature check. @throws CliError at the limit */
  countDeadEnd(): void {
    if (++this.#deadEnds > MAX_DEAD_ENDS) throw tooMuch('rejected certificate chains', MAX_DEAD_ENDS);
  }

  /**
   * Whether `certificate` is an undamaged issue of `root`. Nothing is trusted on its account, so its signature may have
   * any algorithm, such as the SHA-1 of the Luna RSA root's first issue.
   */
  isIssueOf(certificate: Certificate, root: Certificate): boolean {
    if (certificate.keySha256 !== root.keySha256) return false;
    if (this.isSignedBy(certificate, root.key)) return true;
    return new X509Certificate(certificate.der).verify(root.key);
  }

  /** False also for a weak or unknown algorithm or key. @throws CliError when the limit is reached */
  isSignedBy(signed: Signed, key: KeyObject): boolean {
    if (++this.#checks > MAX_CHECKS) throw tooMuch('signature checks', MAX_CHECKS);
    const algorithm = ALGORITHMS.get(signed.algorithm);
    if (algorithm === undefined) return false;
    if (algorithm.keyType !== key.asymmetricKeyType) return false;
    const check = algorithm.keyType === 'rsa' ? verifyRsa : verifyEcdsa;
    return check(algorithm.digest, signed, key);
  }
}

function verifyRsa(digest: string, { signedBytes, signature }: Signed, key: KeyObject): boolean {
  const { modulusLength = 0, publicExponent = 0n } = key.asymmetricKeyDetails ?? {};
  // The Luna RSA root has the exponent 3. OpenSSL compares the whole padding, so that allows no forgery.
  const exponent = publicExponent === 3n ? 65_537n : publicExponent;
  if (rsaProblem(modulusLength, exponent) !== undefined) return false;
  return verify(digest, signedBytes, key, signature);
}

function verifyEcdsa(digest: string, { signedBytes, signature }: Signed, key: KeyObject): boolean {
  const size = CURVE_BYTES.get(key.asymmetricKeyDetails?.namedCurve ?? '');
  if (size === undefined) return false;
  try {
    return verify(digest, signedBytes, { key, dsaEncoding: 'ieee-p1363' }, unsignedPair(signature, size));
  } catch (error) {
    if (error instanceof MalformedError) return false;
    throw error;
  }
}

/** Returns r‖s. Both are read as unsigned, because a Luna omits the leading zero that DER requires. */
function unsignedPair(der: Buffer, size: number): Buffer {
  const integers = inside(soleValue(der, TAG.sequence));
  if (integers.length !== 2) throw new MalformedError('an ECDSA signature must have two integers');
  const padded = integers.map((integer) => {
    const { content } = tagged(integer, TAG.integer);
    const digits = content[0] === 0 ? content.subarray(1) : content;
    if (digits.length > size) throw new MalformedError('an ECDSA signature is too long');
    return Buffer.concat([Buffer.alloc(size - digits.length), digits]);
  });
  return Buffer.concat(padded);
}
