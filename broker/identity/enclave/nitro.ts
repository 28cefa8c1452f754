/** Appraises an AWS Nitro Enclaves attestation document, which is a COSE_Sign1 (RFC 9052) with ES384. */

import { createHash, verify } from 'node:crypto';
import { encode } from 'cborg';
import { Failure } from '../../common/errors/failure.ts';
import { verifyChain } from '../hardware/chain.ts';
import type { HardwareEvidence, Measurements, NitroSource } from '../hardware/source.ts';
import { decodeCbor } from './cbor.ts';

/** The SHA-256 of the DER of AWS Nitro Enclaves Root G1, which every document carries first in `cabundle`. */
const AWS_ROOT_SHA256 = '641a0321a3e244efe456463195d606317ed7cdcc3c1756e09893f3c68f79bb5b';
const MAX_DOCUMENT_BYTES = 16 * 1024;
const COSE_SIGN1_TAG = 0xd2;
const HEADER_ALG = 1;
const ES384 = -35;
const PCR_BYTES = 48;

const invalid = (problem: string): Failure =>
  new Failure('EVIDENCE_INVALID', `the Nitro document ${problem}`);
const isBytes = (value: unknown): value is Uint8Array => value instanceof Uint8Array;

/** The nonce proves freshness, so the document's own timestamp is not used. @throws Failure */
export function appraiseNitro(
  { content, binding, now }: HardwareEvidence,
  source: NitroSource,
): Measurements {
  const { signed, signature, document } = readSign1(content);
  const certificate = document.get('certificate');
  const bundle = document.get('cabundle');
  if (!isBytes(certificate) || !Array.isArray(bundle) || !bundle.every(isBytes))
    throw invalid('has no valid `certificate` and `cabundle`');
  const roots =
    source.roots.length > 0
      ? source.roots
      : bundle
          .slice(0, 1)
          .filter(isAwsRoot)
          .map((der) => Buffer.from(der).toString('base64'));
  const key = verifyChain([certificate, ...bundle], { roots }, now, 'Nitro certificate').x509.publicKey;
  if (key.asymmetricKeyDetails?.namedCurve !== 'secp384r1') throw invalid('is not signed by a P-384 key');
  if (!verify('sha384', signed, { key, dsaEncoding: 'ieee-p1363' }, signature))
    throw invalid('has an invalid signature');

  const moduleId = document.get('module_id');
  if (typeof moduleId !== 'string' || !/^[!-~]{1,128}$/.test(moduleId))
    throw invalid('has no valid `module_id`');
  if (document.get('digest') !== 'SHA384') throw invalid('has a `digest` other than SHA384');
  const pcrs = asMap(document.get('pcrs'), '`pcrs`');
  const pcr = (index: number): string => {
    const value = pcrs.get(index);
    if (!isBytes(value) || value.length !== PCR_BYTES) throw invalid(`has no valid PCR${index}`);
    return Buffer.from(value).toString('hex');
  };
  if (/^0+$/.test(pcr(0)))
    throw invalid('is from an enclave in debug mode (PCR0 is zero); start it without --debug-mode');
  const nonce = document.get('nonce');
  if (!isBytes(nonce) || !binding.equals(nonce))
    throw new Failure(
      'EVIDENCE_WRONG_HOLDER',
      "the Nitro document's nonce is not the binding of this challenge and key",
    );
  const claims = Object.fromEntries(source.pcrs.map((index) => [`pcr${index}`, pcr(index)]));
  return { sub: moduleId, claims: { module_id: moduleId, ...claims } };
}

function isAwsRoot(der: Uint8Array): boolean {
  return createHash('sha256').update(der).digest('hex') === AWS_ROOT_SHA256;
}

function readSign1(content: Buffer): {
  signed: Uint8Array;
  signature: Uint8Array;
  document: Map<unknown, unknown>;
} {
  if (content.length > MAX_DOCUMENT_BYTES) throw invalid(`is larger than ${MAX_DOCUMENT_BYTES} bytes`);
  const parts = decodeCbor(content.subarray(content[0] === COSE_SIGN1_TAG ? 1 : 0), 'the Nitro document');
  const [header, unprotected, payload, signature]: unknown[] =
    Array.isArray(parts) && parts.length === 4 ? parts : [];
  if (!isBytes(header) || !isBytes(payload) || !isBytes(signature))
    throw invalid('is not a COSE_Sign1 structure');
  asMap(unprotected, 'an unprotected header');
  const parameters = asMap(decodeCbor(header, "the Nitro document's header"), 'a protected header');
  if (parameters.size !== 1 || parameters.get(HEADER_ALG) !== ES384)
    throw invalid('must have only the algorithm ES384 in its protected header');
  const document = asMap(decodeCbor(payload, "the Nitro document's payload"), 'a payload');
  return { signed: encode(['Signature1', header, new Uint8Array(), payload]), signature, document };
}

/** Refuses other keys because the decoder cannot detect duplicates among them. */
function asMap(value: unknown, what: string): Map<unknown, unknown> {
  if (
    value instanceof Map &&
    [...value.keys()].every((key) => typeof key === 'string' || Number.isInteger(key))
  )
    return value;
  throw invalid(`needs ${what} that is a map with text or integer keys`);
}
