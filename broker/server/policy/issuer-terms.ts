/**
 * How long the issuers of certificate profiles go on: told of in time, because a profile whose issuer has ended issues
 * nothing, and time alone refuses no policy (a change that takes rights away must not wait for a renewed certificate).
 */

import { createHash, X509Certificate } from 'node:crypto';
import type { CertificateProfile } from '../../../policy/decision.ts';
import { formatDuration } from '../../../policy/names/duration.ts';
import { isProfileFor } from '../../../policy/tenant.ts';
import { lastmile } from '../../common/command-hint.ts';
import { pastedDer } from '../../common/text/pem.ts';
import type { SeveralKeys } from '../../keys/public-keys.ts';

/** Milliseconds of the Unix epoch. */
interface Term {
  readonly notBefore: number;
  readonly notAfter: number;
}

/** The certificates of one key, which can stand in for each other. */
interface IssuerKey {
  /** Of its SubjectPublicKeyInfo. */
  readonly sha256: string;
  readonly subject: string;
  readonly terms: readonly Term[];
  /** The subject key identifiers that they have, hex. */
  readonly identifiers: ReadonlySet<string>;
}

/** What is left of a lifetime when it is time to think of the next: a third, as for other certificates. */
const WARNED_FROM = 1 / 3;
const DAY_MS = 86_400_000;
/** Profiles live as long as their policy, and are looked at once. */
const known = new WeakMap<CertificateProfile, readonly IssuerKey[]>();

/** Lines for people, the same for `policy check` and `status`; empty while nothing has to be done. `now`: milliseconds. */
export function issuerWarnings(profile: CertificateProfile, now: number): readonly string[] {
  return [...termWarnings(profile, now), ...identifierWarnings(profile)];
}

function identifierWarnings(profile: CertificateProfile): readonly string[] {
  return issuerKeys(profile)
    .filter(({ identifiers }) => identifiers.size > 1)
    .map(
      ({ subject, identifiers }) =>
        `the certificate profile \`${profile.id}\`: certificates of one key of ${subject} have different subject key identifiers (${[...identifiers].join(', ')}), so a certificate issued under one does not chain through the other; have the parent CA keep the identifier, or keep distributing both`,
    );
}

function termWarnings(profile: CertificateProfile, now: number): readonly string[] {
  const keys = issuerKeys(profile);
  const isAlone = keys.length === 1;
  return keys.flatMap(({ subject, terms }) => {
    const which = `the certificate profile \`${profile.id}\`: the issuer's certificate${subject === '' ? '' : ` of ${subject}`}`;
    const what = isAlone ? 'nothing can be issued' : 'nothing can be issued with its key';
    const { end, lifetimeMs, next } = coverage(terms, now);
    if (end === undefined && next !== undefined)
      return [`${which} is not valid before ${at(next)}: until then ${what}`];
    if (end === undefined)
      return [
        `${which} ended at ${at(Math.max(...terms.map(({ notAfter }) => notAfter)))}: ${what} until a renewed one stands beside it`,
      ];
    const left = end - now;
    const usualMs = (profile.validity.default ?? profile.validity.max) * 1000;
    if (left >= usualMs && left >= lifetimeMs * WARNED_FROM) return [];
    const already =
      left < usualMs
        ? `, and what is asked for without a shorter lifetime than ${formatDuration(usualMs)} is refused already`
        : '';
    return [
      `${which} ends at ${at(end)}, in ${inWords(left)}: then ${what}${already}; put a renewed one beside it`,
    ];
  });
}

/** For each key of the profile's issuer, the certificate with which its issuing ends or has ended. One that has never begun has none. */
export function issuerTerms(profile: CertificateProfile, now: number): readonly Term[] {
  return issuerKeys(profile).flatMap(({ terms }) => {
    const { end, lifetimeMs } = coverage(terms, now);
    if (end !== undefined) return { notBefore: end - lifetimeMs, notAfter: end };
    const ended = terms.filter(({ notAfter }) => notAfter < now);
    return ended.sort((a, b) => a.notAfter - b.notAfter).slice(-1);
  });
}

/**
 * An issuer that is another key on each of its tokens needs a certificate of each: without one, a token can sign nothing
 * of the profile. Lines for people, as above.
 */
export function issuerKeyWarnings(
  profile: CertificateProfile,
  keys: readonly SeveralKeys[],
): readonly string[] {
  const certified = new Set(issuerKeys(profile).map(({ sha256 }) => sha256));
  return keys.flatMap(({ id, publicKeys }) => {
    const there = publicKeys.filter((spki) => certified.has(digest(spki))).length;
    const key = id.slice(0, id.lastIndexOf('#'));
    if (there === 0 || there === publicKeys.length || !isProfileFor(profile, key)) return [];
    return [
      `the certificate profile \`${profile.id}\`: ${id} is another key on each of its tokens, and the issuer has certificates of ${there} of the ${publicKeys.length}: the other tokens issue nothing; have one made of each, ${lastmile`public-key ${key} --all`} has them`,
    ];
  });
}

/**
 * What keeps the next version of an issuer's key from being used: nobody has certified it, and nothing could be issued.
 * Undefined: nothing does.
 */
export function issuerObjection(
  profiles: readonly CertificateProfile[],
  next: SeveralKeys,
  earlier: readonly Uint8Array[],
): string | undefined {
  const key = next.id.slice(0, next.id.lastIndexOf('#'));
  for (const profile of profiles.filter((one) => isProfileFor(one, key))) {
    const certified = new Set(issuerKeys(profile).map(({ sha256 }) => sha256));
    if (!earlier.some((spki) => certified.has(digest(spki)))) continue;
    if (next.publicKeys.some((spki) => certified.has(digest(spki)))) continue;
    return `the certificate profile \`${profile.id}\` has no certificate of ${next.id}: ${lastmile`keys csr ${key}`} writes the request for the parent CA; put its answer beside the issuer's others`;
  }
  return undefined;
}

function digest(spki: Uint8Array): string {
  return createHash('sha256').update(spki).digest('hex');
}

/** Hex. Finds the extension by its DER prefix, because `X509Certificate` does not expose it and this module loads no ASN.1 parser. */
function subjectKeyIdentifierOf({ raw }: X509Certificate): string | undefined {
  // OBJECT IDENTIFIER 2.5.29.14, then an OCTET STRING that wraps another.
  const at = raw.indexOf('0603551d0e04', 0, 'hex');
  return at < 0 || raw[at + 7] !== 0x04 ? undefined : raw.toString('hex', at + 9, at + 9 + raw[at + 8]!);
}

function issuerKeys(profile: CertificateProfile): readonly IssuerKey[] {
  const seen = known.get(profile);
  if (seen !== undefined) return seen;
  const byKey = new Map<
    string,
    { sha256: string; subject: string; terms: Term[]; identifiers: Set<string> }
  >();
  for (const der of pastedDer(profile.issuer, 'CERTIFICATE')) {
    const certificate = new X509Certificate(der);
    const sha256 = digest(certificate.publicKey.export({ format: 'der', type: 'spki' }));
    const subject = certificate.subject?.replaceAll('\n', ', ') ?? '';
    const key = byKey.get(sha256) ?? { sha256, subject, terms: [], identifiers: new Set<string>() };
    byKey.set(sha256, key);
    const identifier = subjectKeyIdentifierOf(certificate);
    if (identifier !== undefined) key.identifiers.add(identifier);
    key.terms.push({
      notBefore: certificate.validFromDate.getTime(),
      notAfter: certificate.validToDate.getTime(),
    });
  }
  const keys = [...byKey.values()];
  known.set(profile, keys);
  return keys;
}

/**
 * Until when one certificate or another is valid from now on without a gap, and how long the last of them lives.
 * `end` undefined: none is valid now; `next`: when one will be.
 */
function coverage(
  terms: readonly Term[],
  now: number,
): { readonly end: number | undefined; readonly lifetimeMs: number; readonly next: number | undefined } {
  let end: number | undefined;
  let lifetimeMs = 0;
  for (const { notBefore, notAfter } of terms.toSorted((a, b) => a.notBefore - b.notBefore)) {
    if (notBefore > (end ?? now) || notAfter < now || (end !== undefined && notAfter <= end)) continue;
    end = notAfter;
    lifetimeMs = notAfter - notBefore;
  }
  const later = terms.map(({ notBefore }) => notBefore).filter((begin) => begin > now);
  return { end, lifetimeMs, next: later.length === 0 ? undefined : Math.min(...later) };
}

function at(time: number): string {
  return new Date(time).toISOString().replace('.000Z', 'Z');
}

function inWords(ms: number): string {
  const days = Math.floor(ms / DAY_MS);
  if (days >= 2) return `${days} days`;
  const hours = Math.floor(ms / 3_600_000);
  return hours >= 2 ? `${hours} hours` : `${Math.max(1, Math.floor(ms / 60_000))} minutes`;
}
