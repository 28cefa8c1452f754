/** Encodes the TBSCertificate, the signed part of a certificate. */

import { hash, X509Certificate } from 'node:crypto';
import { AsnConvert } from '@peculiar/asn1-schema';
import {
  type AlgorithmIdentifier,
  BasicConstraints,
  ExtendedKeyUsage,
  GeneralName,
  KeyUsage,
  Name,
} from '@peculiar/asn1-x509';
import { alternativeNamesOf } from '../../../common/text/alternative-names.ts';
import { uncheckedSpan } from '../../../common/text/der.ts';
import { ORIGIN_OID, UTF8_STRING } from '../../../identity/x509/lineage.ts';
import type { BuiltContent } from '../../typed-request.ts';
import { extendedKeyUsages } from './certificate-lint.ts';
import { type CertificateProfile, KEY_USAGES, SUBJECT_ATTRIBUTES } from './certificate-profile.ts';
import type { RequestedNames, RequestedSubject } from './csr.ts';
import {
  authorityKeyIdentifier,
  encoded,
  encodedOnce,
  extension,
  integer,
  NAME_TAGS,
  objectIdentifier,
  PRINTABLE_STRING,
  sequence,
  tagged,
  time,
} from './der.ts';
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

const X509_V3 = tagged(0xa0, integer('2'));
const MAX_BYTES = 0xffff;
/** These must be PrintableString (RFC 5280, appendix A.1). Other attributes use UTF8String (section 4.1.2.4). */
const PRINTABLE: ReadonlySet<string> = new Set(['C', 'serialNumber']);

/**
 * Parses the encoding with OpenSSL and compares it with the plan, so that an encoder bug cannot make the broker sign
 * something unintended. @throws Error on a mismatch
 */
export function tbsCertificate(plan: CertificatePlan): Uint8Array {
  const subject = encodeName(plan.subject);
  const bytes = sequence(
    X509_V3,
    tagged(0x02, plan.serial),
    encodedOnce(plan.algorithm),
    plan.issuer === SelfIssuer ? subject : encodedOnce(plan.issuer.name),
    sequence(time(plan.notBefore), time(plan.notAfter)),
    subject,
    plan.key.spki,
    tagged(0xa3, sequence(...extensionsOf(plan))),
  );
  verifyEncoding(plan, bytes);
  return bytes;
}

/** Method 1 of RFC 7093 (SHA-256), or of RFC 5280, section 4.2.1.2 (SHA-1). `spki` must be valid DER. */
export function keyIdentifierOf(spki: Uint8Array, digest: 'sha256' | 'sha1' = 'sha256'): Uint8Array {
  const algorithm = uncheckedSpan(spki, uncheckedSpan(spki, 1).start + 1);
  const bitString = uncheckedSpan(spki, algorithm.end + 1);
  // The first byte counts the unused bits.
  const bits = spki.subarray(bitString.start + 1, bitString.end);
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
  return AsnConvert.parse(encodeName(subject), Name);
}

function encodeName(subject: readonly RequestedSubject[]): Buffer {
  const parts = subject.map(({ type, value }) => {
    const text = tagged(PRINTABLE.has(type) ? PRINTABLE_STRING : UTF8_STRING, Buffer.from(value));
    return tagged(0x31, sequence(objectIdentifier(SUBJECT_ATTRIBUTES[type]), text));
  });
  return sequence(...parts);
}

function generalName(kind: keyof typeof NAME_TAGS, name: string): Buffer {
  return tagged(NAME_TAGS[kind], Buffer.from(name, 'latin1'));
}

/** The extensions that are the same in every certificate of a profile. */
interface ProfileExtensions {
  readonly constraints: Buffer;
  readonly usage: Buffer;
  readonly purposes: Buffer | undefined;
}

const profileExtensions = new WeakMap<CertificateProfile, ProfileExtensions>();

function encodeProfile(profile: CertificateProfile): ProfileExtensions {
  const { ca } = profile;
  const constraints = new BasicConstraints({ cA: ca !== undefined });
  if (ca?.pathLength !== undefined) constraints.pathLenConstraint = ca.pathLength;
  const usage = profile.keyUsage.reduce((bits, name) => bits | (1 << KEY_USAGES[name]), 0);
  const purposes = new ExtendedKeyUsage([...extendedKeyUsages(profile)]);
  return {
    constraints: extension('2.5.29.19', true, encoded(constraints)),
    usage: extension('2.5.29.15', true, encoded(new KeyUsage(usage))),
    purposes: purposes.length === 0 ? undefined : extension('2.5.29.37', false, encoded(purposes)),
  };
}

function extensionsOf(plan: CertificatePlan): readonly Buffer[] {
  const { profile, names, issuer, keyIdentifier: own } = plan;
  const { constraints, usage, purposes } = profileExtensions.getOrInsertComputed(profile, encodeProfile);
  const found = [
    constraints,
    usage,
    extension('2.5.29.14', false, tagged(0x04, own)),
    authorityKeyIdentifier(issuer === SelfIssuer ? own : issuer.keyIdentifier),
  ];
  if (purposes !== undefined) found.push(purposes);
  const general = [
    ...names.dns.map((name) => generalName('dns', name)),
    ...names.uri.map((name) => generalName('uri', name)),
    ...names.email.map((name) => generalName('email', name)),
    ...names.ip.map((iPAddress) => encoded(new GeneralName({ iPAddress }))),
  ];
  if (general.length > 0) {
    // The extension is critical if the subject is empty (RFC 5280, section 4.2.1.6).
    found.push(extension('2.5.29.17', plan.subject.length === 0, sequence(...general)));
  }
  if (issuer !== SelfIssuer && profile.crl?.baseUrl !== undefined) {
    const fullName = tagged(0xa0, generalName('uri', `${profile.crl.baseUrl}${issuer.crlPath}`));
    const point = sequence(tagged(0xa0, fullName));
    found.push(extension('2.5.29.31', false, sequence(point)));
  }
  if (plan.origin !== undefined) {
    // Not critical, so that other verifiers accept the certificate.
    found.push(extension(ORIGIN_OID, false, tagged(UTF8_STRING, Buffer.from(plan.origin))));
  }
  return found;
}

function verifyEncoding(plan: CertificatePlan, tbs: Uint8Array): void {
  if (tbs.length > MAX_BYTES) throw new Error('a certificate is longer than 64 KiB');
  const read = new X509Certificate(
    sequence(tbs, encodedOnce(plan.algorithm), tagged(0x03, new Uint8Array(65))),
  );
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
