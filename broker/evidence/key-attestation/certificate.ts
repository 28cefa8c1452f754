/** Parses a vendor's certificate, which may be X.509 version 1 or lack the extensions that RFC 5280 requires. */

import { hash, type KeyObject, X509Certificate } from 'node:crypto';
import { escapeHidden } from '../../../policy/names/display-text.ts';
import { canonicalKey } from '../../common/crypto/public-key-digest.ts';
import { type DerValue, inside, MalformedError, oid, oidOf, soleValue, TAG, tagged } from './der-values.ts';

/** Bytes with a signature over them. */
export interface Signed {
  readonly signedBytes: Buffer;
  /** The signature algorithm's identifier, from `oid`. */
  readonly algorithm: string;
  readonly signature: Buffer;
}

/** The fields are parsed but not yet trusted. */
export interface Certificate extends Signed {
  readonly file: string;
  readonly der: Buffer;
  readonly sha256: string;
  /** The subject and issuer as printable text, for messages only. */
  readonly subject: string;
  readonly issuer: string;
  /** Digests of the whole names as text, so that a reissued certificate may use another ASN.1 string type. */
  readonly subjectId: string;
  readonly issuerId: string;
  /** Empty unless the subject has exactly one common name. */
  readonly commonName: string;
  readonly issuerCommonName: string;
  readonly key: KeyObject;
  readonly keySha256: string;
  readonly notBefore: Date;
  readonly notAfter: Date;
  readonly isCa: boolean;
  /** By identifier, from `oid`. */
  readonly extensions: ReadonlyMap<string, Extension>;
}

interface Extension {
  readonly isCritical: boolean;
  readonly value: Buffer;
}

const MAX_CERTIFICATE_BYTES = 16 * 1024;
const MAX_NAME_LENGTH = 200;
const COMMON_NAME = oid('2.5.4.3');

/** @throws MalformedError */
export function parseCertificate(der: Buffer, file: string): Certificate {
  if (der.length > MAX_CERTIFICATE_BYTES) throw new MalformedError('a certificate is larger than 16 KiB');
  const [toBeSigned, outerAlgorithm, signature] = inside(soleValue(der, TAG.sequence));
  const fields = inside(toBeSigned);
  const hasVersion = fields[0]?.tag === TAG.context0;
  const [, algorithm, issuer, , subject, keyInfo, ...optional] = fields.slice(hasVersion ? 1 : 0);
  if (!tagged(algorithm, TAG.sequence).whole.equals(tagged(outerAlgorithm, TAG.sequence).whole)) {
    throw new MalformedError('a certificate names two different signature algorithms');
  }
  checkNotInfinity(keyInfo);
  return {
    ...readWithOpenSsl(der),
    file,
    der,
    sha256: hash('sha256', der),
    signedBytes: tagged(toBeSigned, TAG.sequence).whole,
    algorithm: oidOf(inside(algorithm)[0]),
    signature: tagged(signature, TAG.bitString).content.subarray(1),
    commonName: commonNameOf(subject),
    issuerCommonName: commonNameOf(issuer),
    extensions: extensionsOf(optional.find(({ tag }) => tag === TAG.context3)),
  };
}

type OpenSslField =
  'subject' | 'issuer' | 'subjectId' | 'issuerId' | 'key' | 'keySha256' | 'notBefore' | 'notAfter' | 'isCa';

function readWithOpenSsl(der: Buffer): Pick<Certificate, OpenSslField> {
  try {
    const x509 = new X509Certificate(der);
    // Node tries PEM first, so it would read a PEM block that is embedded in a field instead.
    if (!x509.raw.equals(der)) throw new MalformedError('not plain DER');
    const notBefore = x509.validFromDate;
    const notAfter = x509.validToDate;
    if (Number.isNaN(notBefore.getTime() + notAfter.getTime())) throw new MalformedError('invalid date');
    const key = canonicalKey(x509.publicKey);
    return {
      subject: nameText(x509.subject),
      issuer: nameText(x509.issuer),
      subjectId: nameId(x509.subject),
      issuerId: nameId(x509.issuer),
      key,
      keySha256: hash('sha256', key.export({ format: 'der', type: 'spki' })),
      notBefore,
      notAfter,
      isCa: x509.ca,
    };
  } catch (cause) {
    throw new MalformedError('a certificate has an invalid encoding, date or public key', { cause });
  }
}

/** OpenSSL loads the point at infinity as a key, and Node may abort when it is asked about that key. */
function checkNotInfinity(keyInfo: DerValue | undefined): void {
  const [, bits] = inside(keyInfo);
  if (tagged(bits, TAG.bitString).content.length <= 2) {
    throw new MalformedError("a certificate's public key is the point at infinity");
  }
}

/** Node gives undefined for an empty name. */
function nameText(name: string | undefined): string {
  const line = (name ?? '').replaceAll('\n', ', ').replaceAll(/\\([, ])/g, '$1');
  return escapeHidden(line.slice(0, MAX_NAME_LENGTH).trim());
}

function nameId(name: string | undefined): string {
  return hash('sha256', name ?? '');
}

function commonNameOf(name: DerValue | undefined): string {
  const attributes = inside(name).flatMap((set) => inside(set, TAG.set).map((pair) => inside(pair)));
  const [first, second] = attributes.filter(([type]) => oidOf(type) === COMMON_NAME);
  if (second !== undefined) return '';
  return first?.[1]?.content.toString('utf8') ?? '';
}

function extensionsOf(field: DerValue | undefined): Map<string, Extension> {
  const extensions = new Map<string, Extension>();
  if (field === undefined) return extensions;
  for (const extension of inside(soleValue(field.content, TAG.sequence))) {
    const parts = inside(extension);
    const id = oidOf(parts[0]);
    if (extensions.has(id)) throw new MalformedError('a certificate has an extension twice');
    const isCritical = parts[1]?.tag === TAG.boolean && parts[1].content[0] !== 0;
    extensions.set(id, { isCritical, value: tagged(parts.at(-1), TAG.octetString).content });
  }
  return extensions;
}
