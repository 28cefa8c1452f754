/** Parses a certificate profile's issuer certificates and selects those that can issue a given certificate. */

import { hash, type KeyObject, X509Certificate } from 'node:crypto';
import { AsnConvert } from '@peculiar/asn1-schema';
import {
  BasicConstraints,
  Certificate,
  KeyUsage,
  type Name,
  type NameConstraints,
  SubjectKeyIdentifier,
} from '@peculiar/asn1-x509';
import { Failure } from '../../../common/errors/failure.ts';
import { pastedDer } from '../../../common/text/pem.ts';
import { exactNameConstraints } from '../../../identity/x509/certificate.ts';
import {
  type ConstrainedName,
  constraintViolation,
  unsupportedConstraint,
} from '../../../identity/x509/name-constraints.ts';
import { invalid } from '../../typed/invalid.ts';
import type { CertificateProfile } from './certificate-profile.ts';
import { encoded } from './der.ts';
import { keyIdentifier } from './subject-key.ts';

export interface Issuer {
  readonly x509: X509Certificate;
  readonly name: Name;
  readonly publicKey: KeyObject;
  /** The DER SubjectPublicKeyInfo. */
  readonly spki: Buffer;
  readonly keyIdentifier: Uint8Array;
  /** True if `keyIdentifier` is a hash of the key (method 1 of RFC 5280, section 4.2.1.2, or of RFC 7093). */
  readonly isIdentifierOwn: boolean;
  readonly nameDigest: string;
  /** The path of its CRL. It depends on the name, key and key identifier, so it survives a renewal. */
  readonly crlPath: string;
  /** True if it has a keyUsage extension with cRLSign (RFC 5280, section 4.2.1.3). */
  readonly signsCrls: boolean;
  /** Unix milliseconds. */
  readonly notBefore: number;
  readonly notAfter: number;
  readonly pathLength: number | undefined;
  /** Its own, and those of the CAs above it that the profile also lists. */
  readonly nameConstraints: readonly NameConstraints[];
}

const MAX_ISSUERS = 16;
const MAX_PEM_CHARACTERS = 256 * 1024;
const KNOWN_CRITICAL: ReadonlySet<string> = new Set(['2.5.29.15', '2.5.29.17', '2.5.29.19', '2.5.29.37']);
const NAME_CONSTRAINTS = '2.5.29.30';
const issuerCache = new WeakMap<CertificateProfile, readonly Issuer[]>();

/** Cached for the lifetime of the policy. @throws Failure KEY_UNUSABLE if a certificate cannot be an issuer */
export function issuersOf(profile: CertificateProfile): readonly Issuer[] {
  const known = issuerCache.get(profile);
  if (known !== undefined) return known;
  const issuers = parseIssuers(profile.issuer);
  const unfit = profile.crl === undefined ? undefined : issuers.find(({ signsCrls }) => !signsCrls);
  if (unfit !== undefined)
    throw unusable(
      `the issuer's certificate with the serial ${unfit.x509.serialNumber} does not allow cRLSign, which \`crl\` needs`,
    );
  issuerCache.set(profile, issuers);
  return issuers;
}

/** Identifies a distinguished name by the first 128 bits of the SHA-256 of its DER, in hex. */
export function nameDigestOf(name: Name): string {
  return shortDigest(encoded(name));
}

function shortDigest(...parts: readonly Uint8Array[]): string {
  return hash('sha256', Buffer.concat(parts), 'hex').slice(0, 32);
}

/** The properties of a new certificate that its issuer must support. */
export interface Issuance {
  /** The time of issuance and the certificate's expiry, in Unix milliseconds. */
  readonly now: number;
  readonly notAfter: number;
  readonly profile: CertificateProfile;
  readonly names: readonly ConstrainedName[];
}

/**
 * Returns the suitable issuers, latest expiry first. The signing key later selects one.
 * @throws Failure if there is none: REQUEST_INVALID if a shorter lifetime or other names would work, otherwise KEY_UNUSABLE
 */
export function issuersFor(issuers: readonly Issuer[], issuance: Issuance): readonly Issuer[] {
  const able = issuers.filter((issuer) => issuanceProblem(issuer, issuance) === undefined);
  if (able.length > 0) return able.toSorted((a, b) => b.notAfter - a.notAfter);
  const [nearest] = issuers
    .map((issuer) => ({ ...issuanceProblem(issuer, issuance)!, end: issuer.notAfter }))
    .sort((a, b) => b.nearness - a.nearness || b.end - a.end);
  throw nearest!.failure;
}

export function canIssue(issuer: Issuer, issuance: Issuance): boolean {
  return issuanceProblem(issuer, issuance) === undefined;
}

function issuanceProblem(
  { notBefore, notAfter, pathLength, nameConstraints }: Issuer,
  { now, notAfter: end, profile, names }: Issuance,
): { readonly failure: Failure; readonly nearness: number } | undefined {
  const unusable = (text: string): Failure =>
    new Failure('KEY_UNUSABLE', `the certificate of the issuer in the profile ${profile.id} ${text}`, {
      metadata: { profile: profile.id },
    });
  const at = (time: number): string => new Date(time).toISOString();
  if (now > notAfter) return { failure: unusable(`expired at ${at(notAfter)}`), nearness: 0 };
  if (now < notBefore) return { failure: unusable(`is not valid before ${at(notBefore)}`), nearness: 1 };
  const problem = pathLengthProblem(pathLength, profile);
  if (problem !== undefined) return { failure: unusable(`cannot issue it: ${problem}`), nearness: 2 };
  const [violation] = nameConstraints.flatMap((constraints) => constraintViolation(constraints, names) ?? []);
  if (violation !== undefined)
    return { failure: invalid(`${violation} of the issuer in the profile ${profile.id}`), nearness: 3 };
  if (end <= notAfter) return undefined;
  const outlived = `the certificate would outlive its issuer, which expires at ${at(notAfter)}`;
  return { failure: invalid(outlived), nearness: 4 };
}

/** Describes a violation of the issuer's path length constraint (RFC 5280, section 4.2.1.9), or returns undefined. */
export function pathLengthProblem(
  pathLength: Issuer['pathLength'],
  { ca }: CertificateProfile,
): string | undefined {
  if (ca === undefined || pathLength === undefined) return undefined;
  if (pathLength === 0) return 'the issuer cannot issue CA certificates: its path length is 0';
  if (ca.pathLength !== undefined && ca.pathLength < pathLength) return undefined;
  return `path length must be below the issuer's ${pathLength}`;
}

function parseIssuers(pem: string): readonly Issuer[] {
  if (pem.length > MAX_PEM_CHARACTERS) throw unusable('the issuer of the profile is too long');
  const blocks = pastedDer(pem, 'CERTIFICATE');
  if (blocks.length === 0 || blocks.length > MAX_ISSUERS) {
    throw unusable(`the issuer of the profile must be 1 to ${MAX_ISSUERS} certificates`);
  }
  const issuers = blocks.map(parseIssuer);
  return issuers.map((issuer) => {
    const path = new Set([issuer]);
    for (const { x509, spki } of path) {
      for (const parent of issuers)
        if (!parent.spki.equals(spki) && x509.checkIssued(parent.x509) && x509.verify(parent.publicKey))
          path.add(parent);
    }
    return { ...issuer, nameConstraints: [...path].flatMap(({ nameConstraints }) => nameConstraints) };
  });
}

function parseNameConstraints(der: ArrayBuffer): NameConstraints {
  const constraints = exactNameConstraints(der);
  const problem = constraints ? unsupportedConstraint(constraints) : 'malformed DER, or an IP mask with gaps';
  if (constraints && problem === undefined) return constraints;
  throw unusable(
    `a certificate of the issuer has name constraints that cannot be checked (${problem}): have it reissued with only DNS domains, URI hosts, email addresses and IP ranges`,
  );
}

export function parseIssuer(der: Buffer): Issuer {
  let x509: X509Certificate;
  let certificate: Certificate;
  try {
    x509 = new X509Certificate(der);
    // OpenSSL parses the key lazily, so force it here.
    void x509.publicKey;
    certificate = AsnConvert.parse(x509.raw, Certificate);
  } catch (cause) {
    throw unusable('a certificate of the issuer cannot be read', cause);
  }
  // The name is re-encoded into every issued certificate, so it must round-trip exactly.
  if (!x509.raw.equals(new Uint8Array(AsnConvert.serialize(certificate)))) {
    throw unusable('a certificate of the issuer is not canonical DER');
  }
  const { subject, subjectPublicKeyInfo, validity, extensions = [] } = certificate.tbsCertificate;
  const extension = <T>(oid: string, type: new () => T): T | undefined => {
    const found = [...extensions].find(({ extnID }) => extnID === oid);
    return found === undefined ? undefined : AsnConvert.parse(found.extnValue.buffer, type);
  };
  const nameConstraints: NameConstraints[] = [];
  for (const { extnID, extnValue, critical } of extensions) {
    if (extnID === NAME_CONSTRAINTS) nameConstraints.push(parseNameConstraints(extnValue.buffer));
    else if (critical && !KNOWN_CRITICAL.has(extnID)) {
      throw unusable(`a certificate of the issuer has the unknown critical extension ${extnID}`);
    }
  }
  const constraints = extension('2.5.29.19', BasicConstraints);
  if (constraints?.cA !== true) throw unusable('a certificate of the issuer is not a CA certificate');
  const usage = extension('2.5.29.15', KeyUsage);
  if (usage !== undefined && !usage.toJSON().includes('keyCertSign')) {
    throw unusable('a certificate of the issuer does not allow keyCertSign');
  }
  if (subject.length === 0) throw unusable('a certificate of the issuer has an empty subject');
  const identifier = extension('2.5.29.14', SubjectKeyIdentifier);
  const bits = new Uint8Array(subjectPublicKeyInfo.subjectPublicKey);
  const keyId = identifier === undefined ? keyIdentifier(bits) : new Uint8Array(identifier.buffer);
  const spki = x509.publicKey.export({ format: 'der', type: 'spki' });
  return {
    x509,
    name: subject,
    publicKey: x509.publicKey,
    spki,
    keyIdentifier: keyId,
    isIdentifierOwn: [keyIdentifier(bits), hash('sha1', bits, 'buffer')].some(
      (own) => Buffer.compare(own, keyId) === 0,
    ),
    nameDigest: nameDigestOf(subject),
    crlPath: `/crl/${shortDigest(encoded(subject), spki, keyId)}.crl`,
    signsCrls: usage?.toJSON().includes('crlSign') === true,
    notBefore: validity.notBefore.getTime().getTime(),
    notAfter: validity.notAfter.getTime().getTime(),
    pathLength: constraints.pathLenConstraint,
    nameConstraints,
  };
}

function unusable(message: string, cause?: unknown): Failure {
  return new Failure('KEY_UNUSABLE', message, cause === undefined ? {} : { cause });
}
