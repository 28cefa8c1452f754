/** Parses and verifies certificate signing requests (PKCS#10). */

import { isUtf8 } from 'node:buffer';
import { AsnConvert } from '@peculiar/asn1-schema';
import { AlgorithmIdentifier, GeneralName } from '@peculiar/asn1-x509';
import { isMlDsaKeyType } from '../../../../policy/rule/certificate-purposes.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { derElement, encodeDer } from '../../../common/text/der.ts';
import { UTF8_STRING } from '../../../identity/x509/lineage.ts';
import { invalid } from '../../typed/invalid.ts';
import { SUBJECT_ATTRIBUTES, type SubjectAttribute } from './certificate-profile.ts';
import {
  contentOf,
  type DerValue,
  fieldsOf,
  notCanonical,
  oidOf,
  parseExactly,
  SEQUENCE,
  SET,
  valuesIn,
} from './csr-der.ts';
import { encoded, NAME_TAGS, PRINTABLE_STRING } from './der.ts';
import { type RequestedExtensions, requestedExtensions } from './requested-extensions.ts';
import { type SubjectKey, subjectKey } from './subject-key.ts';
import { verifiesAsX509 } from './x509-algorithms.ts';

const MAX_CSR_BYTES = 16 * 1024;

/** The alternative names that an applicant requests, not yet checked against the profile. */
export interface RequestedNames {
  readonly dns: readonly string[];
  readonly uri: readonly string[];
  readonly email: readonly string[];
  readonly ip: readonly string[];
}

export interface RequestedSubject {
  readonly type: SubjectAttribute;
  readonly value: string;
}

export interface CertificationRequest {
  readonly key: SubjectKey;
  readonly subject: readonly RequestedSubject[];
  readonly names: RequestedNames;
  readonly asked: RequestedExtensions;
}

/** RFC 2986, section 4.2. */
interface SignedRequest {
  readonly info: DerValue;
  readonly algorithm: AlgorithmIdentifier;
  readonly signature: Uint8Array;
}

/**
 * Parses a DER PKCS#10 request (RFC 2986) and verifies its signature as proof of possession. Rejects unknown attributes
 * and extensions. @throws Failure REQUEST_INVALID
 */
export function parseCsr(der: Uint8Array): CertificationRequest {
  if (der.length === 0) throw invalid('CSR is empty');
  if (der.length > MAX_CSR_BYTES) throw invalid('CSR is over 16 KiB');
  if (der[0] === 0x2d) throw invalid('CSR is PEM: send the DER that is inside');
  if (!isOneValue(der)) throw invalid('CSR is not one DER value');
  try {
    const request = signedRequest(Buffer.from(der));
    const { info, algorithm, signature } = request;
    const [version, subject, publicKey, attributes] = fieldsOf(info, SEQUENCE, 4);
    if (contentOf(version, 0x02).toString('hex') !== '00') throw invalid('CSR is of an unknown version');
    if (publicKey === undefined) throw new TypeError('the public key is missing');
    const key = subjectKey(publicKey.der);
    // Released versions accept such a CSR for the other key types, so those must keep working.
    if (isMlDsaKeyType(key.type) && !hasOnlyItsFields(request, der)) {
      throw invalid('CSR has a malformed signature, or content after it');
    }
    const isProven = verifiesAsX509(algorithm, key.key, info.der, signature);
    if (!isProven) throw invalid('signature of the CSR does not verify: no proof of possession of the key');
    // An empty attribute list should be encoded (RFC 2986, section 4.1), but some tools omit it.
    const asked = requestedExtensions(attributes === undefined ? [] : fieldsOf(attributes, 0xa0));
    return { key, subject: fieldsOf(subject, SEQUENCE).map(attributeOf), names: namesOf(asked), asked };
  } catch (error) {
    // Any parser error on untrusted bytes, including a stack overflow, counts as an invalid request.
    throw error instanceof Failure ? error : invalid('CSR cannot be read', error);
  }
}

/** True if the input is one definite-length value without trailing bytes. */
function isOneValue(der: Uint8Array): boolean {
  const span = derElement(der, 0, 0x30);
  // The length has at most two bytes.
  return span?.end === der.length && span.start <= 4;
}

/** Ignores further fields, and the signature's count of unused bits. The signature covers neither. */
function signedRequest(der: Buffer): SignedRequest {
  const [info, algorithm, bits, ...further] = valuesIn(der).flatMap(({ content }) => valuesIn(content));
  if (info === undefined || algorithm === undefined || bits?.tag !== 0x03 || bits.content.readUInt8() > 7) {
    throw new TypeError('a field is missing or malformed');
  }
  // This throws unless the field is well-formed ASN.1.
  for (const field of further) AsnConvert.toString(field.der);
  const signature = bits.content.subarray(1);
  return { info, algorithm: AsnConvert.parse(algorithm.der, AlgorithmIdentifier), signature };
}

function hasOnlyItsFields({ info, algorithm, signature }: SignedRequest, der: Uint8Array): boolean {
  const bits = encodeDer(0x03, Uint8Array.of(0), signature);
  return encodeDer(SEQUENCE, info.der, encoded(algorithm), bits).equals(der);
}

function attributeOf(namePart: DerValue): RequestedSubject {
  const [attribute, ...more] = fieldsOf(namePart, SET);
  if (attribute === undefined || more.length > 0) {
    throw invalid('subject of the CSR has a name part that is empty or has several values');
  }
  const [identifier, value] = fieldsOf(attribute, SEQUENCE, 2);
  const given = oidOf(identifier);
  const type = Object.entries(SUBJECT_ATTRIBUTES).find(([, oid]) => oid === given)?.[0];
  if (type === undefined) throw invalid(`subject of the CSR has the attribute ${given}`);
  return { type: type as SubjectAttribute, value: textOf(value) };
}

function textOf(value: DerValue | undefined): string {
  if (value?.tag === PRINTABLE_STRING) return contentOf(value, PRINTABLE_STRING).toString('latin1');
  if (value?.tag !== UTF8_STRING) {
    throw invalid('subject of the CSR has text that is not UTF8String or PrintableString');
  }
  const bytes = contentOf(value, UTF8_STRING);
  if (!isUtf8(bytes)) throw notCanonical();
  return bytes.toString();
}

function namesOf({ alternativeNames }: RequestedExtensions): RequestedNames {
  const found = { dns: [] as string[], uri: [] as string[], email: [] as string[], ip: [] as string[] };
  for (const name of alternativeNames) {
    const text = contentOf(name, name.tag).toString('latin1');
    if (name.tag === NAME_TAGS.dns) found.dns.push(text);
    else if (name.tag === NAME_TAGS.uri) found.uri.push(text);
    else if (name.tag === NAME_TAGS.email) found.email.push(text);
    else found.ip.push(addressOf(name));
  }
  return found;
}

function addressOf({ der }: DerValue): string {
  const { iPAddress } = parseExactly(der, GeneralName);
  if (iPAddress !== undefined) return iPAddress;
  throw invalid('CSR requests a name that is not dNSName, URI, rfc822Name or iPAddress');
}
