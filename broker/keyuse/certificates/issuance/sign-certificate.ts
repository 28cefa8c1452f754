/** Builds X.509 certificates for typed signing. */

import { createPublicKey, hash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { schemeOf } from '../../../../hsm-adapters/algorithms.ts';
import type { Facts } from '../../../../policy/decision.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { PlannedCertificate } from '../../../identity/x509/needs-origin.ts';
import { kidOf } from '../../../keys/key-catalog.ts';
import { frozen } from '../../typed/facts.ts';
import { invalid } from '../../typed/invalid.ts';
import type { BuiltContent, SigningKey, TypedRequest } from '../../typed-request.ts';
import { checkProfile, lintCertificate } from './certificate-lint.ts';
import { constrainedNames, namesFor, subjectFor } from './certificate-names.ts';
import type { CertificateProfile } from './certificate-profile.ts';
import { parseCsr, type RequestedNames } from './csr.ts';
import { signed } from './der.ts';
import { canIssue, type Issuance, type Issuer, issuersFor, issuersOf } from './issuer.ts';
import { checkRequested, type RequestedExtensions } from './requested-extensions.ts';
import { type SubjectKey, subjectKey } from './subject-key.ts';
import {
  type CertificatePlan,
  keyIdentifierOf,
  SelfIssuer,
  summaryOf,
  tbsCertificate,
} from './tbs-certificate.ts';
import { algorithmIdentifier } from './x509-algorithms.ts';

export type Applicant =
  | { readonly kind: 'csr'; readonly der: Uint8Array }
  | {
      readonly kind: 'public-key';
      /** The DER SubjectPublicKeyInfo. Empty means the signing key itself. */
      readonly spki: Uint8Array;
      /** The signing key's RFC 7638 thumbprint if the version has a different key on each token, else empty. */
      readonly kid?: string | undefined;
      readonly subject: readonly { readonly type: string; readonly value: string }[];
      readonly names: RequestedNames;
    };

export interface CertificateInput {
  readonly key: string;
  readonly version: number;
  readonly algorithm: string;
  readonly profile: string;
  readonly applicant: Applicant | undefined;
  /** 0 selects the profile's default. */
  readonly lifetimeSeconds: number;
}

/** How possession of the private key was established. */
type Possession =
  | 'csr'
  | 'none'
  /** The subject key is the signing key. */
  | 'self';

interface Application {
  readonly key: SubjectKey | undefined;
  readonly possession: Possession;
  readonly kid: string;
  readonly subject: readonly { readonly type: string; readonly value: string }[];
  readonly names: RequestedNames;
  readonly asked?: RequestedExtensions;
}

const SERIAL_BYTES = 18;

/**
 * Returns a request for an X.509 certificate (RFC 5280) under a profile, valid from `now`.
 *
 * Conditions see `request.x509`, with these fields:
 * - `profile`, and `subject` (a map of `CN`, `O`, …)
 * - `dns`, `uri`, `email` and `ip` (lists)
 * - `notBefore` and `notAfter` (timestamps), and `lifetime` (seconds from now)
 * - `keyUsage` and `extKeyUsage` (lists, as in the profile), `ca`, and `pathLength` if there is one
 * - `possession` (`csr`, `none` or `self`)
 * - `publicKey`, unless `possession` is `self`, with `type`, `bits` and `sha256` (hex, of the SubjectPublicKeyInfo)
 *
 * @param now Unix milliseconds
 * @param originFor returns the content of the origin extension, if the certificate needs one
 * @throws Failure REQUEST_INVALID, or KEY_UNUSABLE if the profile's issuer cannot issue
 */
export function certificateRequest(
  input: CertificateInput,
  profile: CertificateProfile | undefined,
  now: number,
  originFor?: (planned: PlannedCertificate) => string | undefined,
): TypedRequest {
  if (profile === undefined || profile.id !== input.profile)
    throw invalid('there is no profile of this name');
  checkProfile(profile);
  const isSelf = profile.issuer === 'self';
  const applied = applicantFor(profile, input.applicant);
  const subject = subjectFor(profile, applied.subject);
  const names = namesFor(profile, applied.names);
  const issuers = isSelf ? [] : issuersOf(profile);
  const planned = { now, profile, names: constrainedNames(subject, names) };
  const validity = validityFor(planned, input.lifetimeSeconds, issuers);
  const issuance: Issuance = { ...planned, notAfter: validity.notAfter };
  lintCertificate(profile, { subject, names, key: applied.key });
  if (applied.asked !== undefined && applied.key !== undefined)
    checkRequested(applied.asked, profile, keyIdentifierOf(applied.key.spki));

  const { keyUsage, extKeyUsage = [], ca } = profile;
  const facts: Facts = frozen({
    profile: profile.id,
    subject: Object.fromEntries(subject.map(({ type, value }) => [type, value])),
    dns: [...names.dns],
    uri: [...names.uri],
    email: [...names.email],
    ip: [...names.ip],
    notBefore: new Date(validity.notBefore),
    notAfter: new Date(validity.notAfter),
    lifetime: BigInt(validity.lifetimeSeconds),
    keyUsage: [...keyUsage],
    extKeyUsage: [...extKeyUsage],
    ca: ca !== undefined,
    ...(ca?.pathLength === undefined ? {} : { pathLength: BigInt(ca.pathLength) }),
    possession: applied.possession,
    ...(applied.key === undefined ? {} : { publicKey: keyFacts(applied.key) }),
  });

  const origin = issuers
    .map(({ x509 }) => originFor?.({ issuer: x509, uris: names.uri, isCa: ca !== undefined }))
    .find((text) => text !== undefined);

  const build = async (signer: SigningKey): Promise<BuiltContent> => {
    if (schemeOf(signer.algorithm) === 'ml-dsa' && profile.mlDsaIssuer !== true) {
      throw invalid(
        `the profile ${profile.id} lets no ${signer.algorithm} key sign: it needs \`mlDsaIssuer: true\``,
      );
    }
    const serial = serialFrom(await signer.random(SERIAL_BYTES));
    if (applied.kid !== '' && applied.kid !== signer.kid)
      throw invalid(`the key has no public key with the kid ${JSON.stringify(applied.kid.slice(0, 64))}`);
    const key = applied.key ?? subjectKey(signer.publicKey);
    if (applied.key === undefined) lintCertificate(profile, { subject, names, key });
    const plan: CertificatePlan = {
      serial,
      algorithm: algorithmIdentifier(signer.algorithm),
      issuer: isSelf ? SelfIssuer : issuerFor(issuers, issuance, signer.publicKey, applied.key),
      notBefore: validity.notBefore,
      notAfter: validity.notAfter,
      subject,
      names,
      key,
      keyIdentifier: keyIdentifierOf(key.spki, isSpireCa(profile, applied) ? 'sha1' : 'sha256'),
      profile,
      origin,
    };
    const tbs = tbsCertificate(plan);
    return {
      content: { kind: 'message', bytes: tbs },
      certificate: summaryOf(plan),
      ...(origin !== undefined && { detail: { hasOrigin: true } }),
      finish: (signature) => signed(tbs, signer.algorithm, signature),
    };
  };
  const signers = (publicKeys: readonly Uint8Array[]): readonly Uint8Array[] => {
    if (isSelf) return selectByKid(publicKeys, applied.kid);
    const able = issuers.filter((issuer) => canIssue(issuer, issuance));
    return publicKeys.filter((spki) => able.some((issuer) => issuer.spki.equals(spki)));
  };
  const { version, algorithm } = input;
  return {
    operation: 'sign-certificate',
    key: input.key,
    version,
    algorithm,
    type: 'x509',
    bytes: bytesOf(input.applicant, subject, names),
    facts,
    expiresAt: validity.notAfter,
    rebuildAt: (at) => certificateRequest(input, profile, at, originFor),
    ...(applied.kid === '' ? {} : { forApprovers: { ...facts, kid: applied.kid } }),
    signers,
    build,
  };
}

/**
 * True if two profiles are equivalent for these signing keys (DER SubjectPublicKeyInfo). Ignores the certificates of
 * the issuer's other keys, which change with each rotation and must not fail requests in flight. For the same
 * reason, `other` may allow ML-DSA where `one` does not.
 */
export function isProfileEquivalent(
  publicKeys: readonly Uint8Array[],
  one: CertificateProfile | undefined,
  other: CertificateProfile | undefined,
): boolean {
  if (one === other) return true;
  if (one === undefined || other === undefined) return false;
  if (one.mlDsaIssuer && !other.mlDsaIssuer) return false;
  if (one.mlDsaSubjects && !other.mlDsaSubjects) return false;
  const keys = publicKeys.map((spki) =>
    createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' }),
  );
  const [first, second] = [one, other].map((profile) => {
    const { mlDsaIssuer: _issuer, mlDsaSubjects: _subjects, ...terms } = profile;
    if (profile.issuer === 'self') return terms;
    const own = issuersOf(profile).filter(({ publicKey }) => keys.some((key) => key.equals(publicKey)));
    return { ...terms, issuer: own.map(({ x509 }) => x509.fingerprint256) };
  });
  return isDeepStrictEqual(first, second);
}

/**
 * Recognises the CSR of a SPIRE server. After a restart, SPIRE finds its CA by the SHA-1 identifier of its key. With any
 * other identifier it discards its CA and JWT keys, and signs with new ones that no verifier has yet.
 * The profile must list the trust domain's exact ID, so that renewals under other profiles keep their identifier.
 */
function isSpireCa(profile: CertificateProfile, { possession, asked, subject, names }: Application): boolean {
  if (profile.ca === undefined || possession !== 'csr' || asked?.keyIdentifier !== undefined) return false;
  return (
    names.uri.some((uri) => /^spiffe:\/\/[^/]+$/.test(uri) && profile.names.uri?.includes(uri)) &&
    subject.some(({ type }) => type === 'serialNumber')
  );
}

/** Selects the key that `kid` names, because a self-signed certificate covers exactly one key. */
function selectByKid(publicKeys: readonly Uint8Array[], kid: string): readonly Uint8Array[] {
  if (kid !== '') return publicKeys.filter((spki) => kidOf(spki) === kid);
  throw invalid(
    `the key differs on each of its tokens, and a self-signed certificate covers only one: choose it by its kid, ${publicKeys.map(kidOf).join(' or ')}`,
  );
}

/** Returns the size that byte limits count: the CSR, or else the public key and all names. It is never zero. */
function bytesOf(
  applicant: Applicant | undefined,
  subject: readonly { readonly value: string }[],
  { dns, uri, email, ip }: RequestedNames,
): number {
  if (applicant?.kind === 'csr') return applicant.der.length;
  const texts = [...subject.map(({ value }) => value), ...dns, ...uri, ...email, ...ip];
  return texts.reduce((sum, text) => sum + Buffer.byteLength(text), applicant?.spki.length ?? 0);
}

function applicantFor(profile: CertificateProfile, applicant: Applicant | undefined): Application {
  if (applicant === undefined) throw invalid('neither csr nor public_key is given');
  if (applicant.kind === 'csr') {
    if (profile.issuer === 'self') {
      throw invalid(
        'a self-signed certificate certifies the signing key: request it with an empty public_key',
      );
    }
    return { possession: 'csr', kid: '', ...parseCsr(applicant.der) };
  }
  const { spki, kid = '', subject, names } = applicant;
  if (spki.length === 0) {
    if (profile.issuer !== 'self') throw invalid('the public key is missing');
    return { possession: 'self', key: undefined, kid, subject, names };
  }
  if (kid !== '')
    throw invalid('a kid selects a signing key to certify, so it cannot be combined with a public key');
  if (profile.issuer === 'self') throw invalid('the profile certifies only the signing key itself');
  if (profile.possession !== 'none')
    throw invalid('the profile requires a CSR as proof of possession of the key');
  return { possession: 'none', key: subjectKey(spki), kid, subject, names };
}

interface ValidityPlan {
  readonly notBefore: number;
  readonly notAfter: number;
  readonly lifetimeSeconds: number;
}

function validityFor(
  { now, profile, names }: Omit<Issuance, 'notAfter'>,
  wanted: number,
  issuers: readonly Issuer[],
): ValidityPlan {
  const { max, backdate = 0 } = profile.validity;
  const lifetimeSeconds = wanted === 0 ? (profile.validity.default ?? max) : wanted;
  if (lifetimeSeconds > max) throw invalid(`the profile allows at most ${max} seconds`);
  const start = Math.floor(now / 1000) * 1000;
  const notAfter = start + lifetimeSeconds * 1000;
  const able = profile.issuer === 'self' ? [] : issuersFor(issuers, { now, notAfter, profile, names });
  // Start no earlier than any candidate issuer, because rules see this value before the signing key is chosen.
  const notBefore = Math.max(start - backdate * 1000, ...able.map((issuer) => issuer.notBefore));
  return { notBefore, notAfter, lifetimeSeconds };
}

/** Returns the issuer certificate that matches the signing key and expires last. */
function issuerFor(
  issuers: readonly Issuer[],
  issuance: Issuance,
  signing: Uint8Array,
  subject: SubjectKey | undefined,
): Issuer {
  // Importing a key is slow, and an issuer usually has the same bytes already.
  const publicKey =
    issuers.find(({ spki }) => spki.equals(signing))?.publicKey ??
    createPublicKey({ key: Buffer.from(signing), format: 'der', type: 'spki' });
  const own = issuers.filter((candidate) => candidate.publicKey.equals(publicKey));
  if (own.length === 0) {
    const { id } = issuance.profile;
    const text = `no certificate of the issuer in the profile ${id} matches the signing key`;
    throw new Failure('KEY_UNUSABLE', text, { metadata: { profile: id } });
  }
  const issuer = issuersFor(own, issuance)[0]!;
  if (subject?.key.equals(publicKey)) throw invalid("the public key is the issuer's own key");
  return issuer;
}

/** Returns a positive, fixed-length serial of at most 20 octets with 142 random bits (RFC 5280, 4.1.2.2). */
function serialFrom(random: Uint8Array): Uint8Array {
  if (random.length < SERIAL_BYTES)
    throw new Error('the token gave fewer random bytes than it was asked for');
  const serial = Uint8Array.from(random);
  serial[0] = (serial[0]! & 0x3f) | 0x40;
  return serial;
}

function keyFacts({ type, bits, spki }: SubjectKey): Facts {
  return { type, bits: BigInt(bits), sha256: hash('sha256', spki, 'hex') };
}
