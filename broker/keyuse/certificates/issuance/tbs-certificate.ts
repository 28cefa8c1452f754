/** Encodes the TBSCertificate, the signed part of a certificate. */

import { hash, X509Certificate } from 'node:crypto';
import { AsnConvert, OctetString } from '@peculiar/asn1-schema';
import {
  type AlgorithmIdentifier,
  AttributeTypeAndValue,
  AttributeValue,
  AuthorityKeyIdentifier,
  BasicConstraints,
  CRLDistributionPoints,
  DistributionPoint,
  DistributionPointName,
  ExtendedKeyUsage,
  Extension,
  Extensions,
  GeneralName,
  KeyIdentifier,
  KeyUsage,
  Name,
  RelativeDistinguishedName,
  SubjectAlternativeName,
  SubjectKeyIdentifier,
  SubjectPublicKeyInfo,
  TBSCertificate,
  Validity,
} from '@peculiar/asn1-x509';
import { alternativeNamesOf } from '../../../common/text/alternative-names.ts';
import { ORIGIN_OID, UTF8_STRING } from '../../../identity/x509/lineage.ts';
import type { BuiltContent } from '../../typed-request.ts';
import { extendedKeyUsages } from './certificate-lint.ts';
import { type CertificateProfile, KEY_USAGES, SUBJECT_ATTRIBUTES } from './certificate-profile.ts';
import type { RequestedNames, RequestedSubject } from './csr.ts';
import { encoded, sequence, tagged } from './der.ts';
import { type Issuer, nameDigestOf } from './issuer.ts';
import { keyIdentifier, type SubjectKey } from './subject-key.ts';

/** Marks a self-signed certificate, whose issuer is its subject. */
export const SelfIssuer: unique symbol = Symbol('self');

export interface CertificatePlan {
  readonly serial: Uint8Array;
  readonly algorithm: AlgorithmIdentifier;
  readonly issuer: Issuer | typeof SelfIssuer;
  /** Unix milliseconds, in whole seconds. */
  readonly notBefore: number;
  readonly notAfter: number;
  readonly subject: readonly RequestedSubject[];
  readonly names: RequestedNames;
  readonly key: SubjectKey;
  readonly keyIdentifier: Uint8Array;
  readonly profile: CertificateProfile;
  /** The JSON of the origin extension. */
  readonly origin?: string | undefined;
}

const X509_V3 = 2;
const MAX_BYTES = 0xffff;
/** These must be PrintableString (RFC 5280, appendix A.1). Other attributes use UTF8String (section 4.1.2.4). */
const PRINTABLE: ReadonlySet<string> = new Set(['C', 'serialNumber']);

/**
 * Parses the encoding with OpenSSL and compares it with the plan, so that an encoder bug cannot make the broker sign
 * something unintended. @throws Error on a mismatch
 */
export function tbsCertificate(plan: CertificatePlan): Uint8Array {
  const subject = nameOf(plan.subject);
  const bytes = new Uint8Array(
    AsnConvert.serialize(
      new TBSCertificate({
        version: X509_V3,
        serialNumber: copy(plan.serial),
        signature: plan.algorithm,
        issuer: plan.issuer === SelfIssuer ? subject : plan.issuer.name,
        validity: new Validity({ notBefore: new Date(plan.notBefore), notAfter: new Date(plan.notAfter) }),
        subject,
        subjectPublicKeyInfo: AsnConvert.parse(plan.key.spki, SubjectPublicKeyInfo),
        extensions: extensionsOf(plan),
      }),
    ),
  );
  verifyEncoding(plan, bytes);
  return bytes;
}

/** Method 1 of RFC 7093 (SHA-256), or of RFC 5280, section 4.2.1.2 (SHA-1). */
export function keyIdentifierOf(spki: Uint8Array, digest: 'sha256' | 'sha1' = 'sha256'): Uint8Array {
  const bits = new Uint8Array(AsnConvert.parse(spki, SubjectPublicKeyInfo).subjectPublicKey);
  return digest === 'sha1' ? hash('sha1', bits, 'buffer') : keyIdentifier(bits);
}

/** Returns the fields that are stored so that the certificate can be found and revoked. */
export function summaryOf(plan: CertificatePlan): BuiltContent['certificate'] {
  const { issuer, subject, notBefore, notAfter } = plan;
  const isSelf = issuer === SelfIssuer;
  return {
    serial: Buffer.from(plan.serial).toString('hex'),
    authorityKeyId: Buffer.from(isSelf ? plan.keyIdentifier : issuer.keyIdentifier).toString('hex'),
    issuerName: isSelf ? nameDigestOf(nameOf(subject)) : issuer.nameDigest,
    profile: plan.profile.id,
    name: certificateDisplayName(
      plannedNames(plan.names)[0] ?? subject.map(({ type, value }) => `${type}=${value}`).join(', '),
    ),
    notBefore,
    notAfter,
  };
}

/** Formats a name as one line of at most 128 characters. */
export function certificateDisplayName(text: string): string {
  return text.replaceAll('\n', ', ').slice(0, 128).toWellFormed();
}

export function nameOf(subject: readonly RequestedSubject[]): Name {
  return new Name(
    subject.map(
      ({ type, value: text }) =>
        new RelativeDistinguishedName([
          new AttributeTypeAndValue({
            type: SUBJECT_ATTRIBUTES[type],
            value: new AttributeValue(PRINTABLE.has(type) ? { printableString: text } : { utf8String: text }),
          }),
        ]),
    ),
  );
}

function extensionsOf(plan: CertificatePlan): Extensions {
  const { profile, names, issuer, keyIdentifier: own } = plan;
  const { ca } = profile;
  const constraints =
    ca === undefined
      ? new BasicConstraints()
      : new BasicConstraints({
          cA: true,
          ...(ca.pathLength === undefined ? {} : { pathLenConstraint: ca.pathLength }),
        });
  const usage = profile.keyUsage.reduce((bits, name) => bits | (1 << KEY_USAGES[name]), 0);
  const purposes = extendedKeyUsages(profile);
  const found = [
    extension('2.5.29.19', true, constraints),
    extension('2.5.29.15', true, new KeyUsage(usage)),
    extension('2.5.29.14', false, new SubjectKeyIdentifier(copy(own))),
    extension(
      '2.5.29.35',
      false,
      new AuthorityKeyIdentifier({
        keyIdentifier: new KeyIdentifier(copy(issuer === SelfIssuer ? own : issuer.keyIdentifier)),
      }),
    ),
  ];
  if (purposes.length > 0) found.push(extension('2.5.29.37', false, new ExtendedKeyUsage([...purposes])));
  const general = [
    ...names.dns.map((dNSName) => new GeneralName({ dNSName })),
    ...names.uri.map((uniformResourceIdentifier) => new GeneralName({ uniformResourceIdentifier })),
    ...names.email.map((rfc822Name) => new GeneralName({ rfc822Name })),
    ...names.ip.map((iPAddress) => new GeneralName({ iPAddress })),
  ];
  if (general.length > 0) {
    // The extension is critical if the subject is empty (RFC 5280, section 4.2.1.6).
    found.push(extension('2.5.29.17', plan.subject.length === 0, new SubjectAlternativeName(general)));
  }
  if (issuer !== SelfIssuer && profile.crl?.baseUrl !== undefined) {
    const fullName = [
      new GeneralName({ uniformResourceIdentifier: `${profile.crl.baseUrl}${issuer.crlPath}` }),
    ];
    const point = new DistributionPoint({ distributionPoint: new DistributionPointName({ fullName }) });
    found.push(extension('2.5.29.31', false, new CRLDistributionPoints([point])));
  }
  if (plan.origin !== undefined) {
    // Not critical, so that other verifiers accept the certificate.
    const extnValue = new OctetString(copy(tagged(UTF8_STRING, Buffer.from(plan.origin))));
    found.push(new Extension({ extnID: ORIGIN_OID, critical: false, extnValue }));
  }
  return new Extensions(found);
}

export function extension(extnID: string, critical: boolean, content: object): Extension {
  return new Extension({ extnID, critical, extnValue: new OctetString(AsnConvert.serialize(content)) });
}

function verifyEncoding(plan: CertificatePlan, tbs: Uint8Array): void {
  if (tbs.length > MAX_BYTES) throw new Error('a certificate is longer than 64 KiB');
  const read = new X509Certificate(sequence(tbs, encoded(plan.algorithm), tagged(0x03, new Uint8Array(65))));
  const planned: readonly (readonly [what: string, isSo: boolean])[] = [
    ['serial', BigInt(`0x${read.serialNumber}`) === BigInt(`0x${Buffer.from(plan.serial).toString('hex')}`)],
    ['key', read.publicKey.equals(plan.key.key)],
    ['ca', read.ca === (plan.profile.ca !== undefined)],
    ['notBefore', read.validFromDate.getTime() === plan.notBefore],
    ['notAfter', read.validToDate.getTime() === plan.notAfter],
    ['names', namesOf(read).join('\n') === plannedNames(plan.names).join('\n')],
    [
      'issuer',
      plan.issuer === SelfIssuer ? read.issuer === read.subject : read.checkIssued(plan.issuer.x509),
    ],
  ];
  const wrong = planned.filter(([, isSo]) => !isSo).map(([what]) => what);
  if (wrong.length > 0)
    throw new Error(`the encoded certificate does not match its plan: ${wrong.join(', ')}`);
}

function namesOf(read: X509Certificate): readonly string[] {
  return alternativeNamesOf(read)?.split(', ').map(normaliseName).sort() ?? [];
}

function plannedNames({ dns, uri, email, ip }: RequestedNames): readonly string[] {
  return [
    ...dns.map((name) => `DNS:${name}`),
    ...uri.map((name) => `URI:${name}`),
    ...email.map((name) => `email:${name}`),
    ...ip.map((name) => `IP Address:${name}`),
  ].sort();
}

/** Normalises IPv6 addresses, which OpenSSL prints in upper case and without `::`. */
function normaliseName(name: string): string {
  const address = /^IP Address:(.*:.*)$/.exec(name)?.[1];
  return address === undefined ? name : `IP Address:${new URL(`http://[${address}]`).hostname.slice(1, -1)}`;
}

function copy(bytes: Uint8Array): ArrayBuffer {
  return new Uint8Array(bytes).buffer;
}
