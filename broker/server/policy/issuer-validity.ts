/**
 * Warns before a certificate profile's issuer expires. Expiry never invalidates a policy, because a restrictive
 * change must not have to wait for a renewed certificate.
 */

import { createHash, X509Certificate } from 'node:crypto';
import { ML_DSA_FACTS } from '../../../hsm-adapters/algorithms.ts';
import type { CertificateProfile } from '../../../policy/decision.ts';
import { formatDuration } from '../../../policy/names/duration.ts';
import { isProfileFor } from '../../../policy/tenant.ts';
import { lastmile, lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm, warningsOf } from '../../common/alarms/alarm.ts';
import { pastedDer } from '../../common/text/pem.ts';
import { type Blocker, problemText } from '../../keys/blockers/blocker.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { PerTokenKeys } from '../../keys/public-keys.ts';

/** A validity period, in milliseconds since the epoch. */
interface Term {
  readonly notBefore: number;
  readonly notAfter: number;
}

/** The interchangeable certificates of one issuer key. */
interface IssuerKey {
  /** Digest of the SubjectPublicKeyInfo. */
  readonly sha256: string;
  readonly spki: Uint8Array;
  readonly isMlDsa: boolean;
  readonly subject: string;
  readonly terms: readonly Term[];
  /** The certificates' subject key identifiers, in hex. */
  readonly identifiers: ReadonlySet<string>;
}

/** Warn when this fraction of the usable lifetime remains, as for other certificates. */
const WARNING_FRACTION = 1 / 3;
const CRITICAL_FRACTION = 0.1;
const DAY_MS = 86_400_000;
/** Caches each profile's parsed issuer for the lifetime of its policy. */
const known = new WeakMap<CertificateProfile, readonly IssuerKey[]>();

/** `now` is in milliseconds. */
export function issuerAlarms(profile: CertificateProfile, now: number): Alarm[] {
  const ofTerms = issuerKeys(profile).flatMap((key) => termAlarm(profile, key, now) ?? []);
  return [...ofTerms, ...identifierAlarms(profile)];
}

/** Returns the texts of `issuerAlarms`, as `policy check` shows them. */
export function issuerWarnings(profile: CertificateProfile, now: number): readonly string[] {
  return warningsOf(issuerAlarms(profile, now));
}

function issuerSetting({ id }: CertificateProfile): string {
  return `policy:certificateProfiles[${id}].issuer`;
}

function identifierAlarms(profile: CertificateProfile): Alarm[] {
  const setting = issuerSetting(profile);
  return issuerKeys(profile)
    .filter(({ identifiers }) => identifiers.size > 1)
    .map(({ subject, identifiers }) => {
      const summary = `the certificate profile \`${profile.id}\`: certificates of one key of ${subject} have different subject key identifiers (${[...identifiers].join(', ')}), so a certificate issued under one does not chain through the other`;
      return alarm('profile-issuer-identifiers-differ', {
        about: [profile.id],
        summary,
        remedy: [
          { setting, note: 'replace the renewed certificate with one that keeps the identifier' },
          {
            setting,
            when: 'the parent CA cannot keep the identifier',
            note: 'distribute both, and remove the earlier one once all that it issued has expired',
          },
        ],
      });
    });
}

function termAlarm(
  profile: CertificateProfile,
  { subject, terms }: IssuerKey,
  now: number,
): Alarm | undefined {
  const about = [profile.id];
  const which = `the certificate profile \`${profile.id}\`: the issuer's certificate${subject === '' ? '' : ` of ${subject}`}`;
  const what =
    issuerKeys(profile).length === 1 ? 'nothing can be issued' : 'nothing can be issued with its key';
  const { end, lifetimeMs, next } = coverage(terms, now);
  if (end === undefined && next !== undefined) {
    const summary = `${which} is not valid before ${at(next)}: until then ${what}`;
    const sooner = {
      setting: issuerSetting(profile),
      when: 'it must issue sooner',
      note: 'add a certificate that is valid now',
    };
    return alarm('profile-issuer-not-yet-valid', { about, summary, remedy: [sooner, { untilMs: next }] });
  }
  const remedy = renewal(profile);
  if (end === undefined) {
    const summary = `${which} expired at ${at(Math.max(...terms.map(({ notAfter }) => notAfter)))}: ${what}`;
    return alarm('profile-issuer-expired', {
      about,
      summary,
      remedy,
    });
  }
  const left = end - now;
  const usualMs = defaultLifetimeMs(profile);
  const fraction = usableFraction(profile, left, lifetimeMs);
  if (fraction >= WARNING_FRACTION) return undefined;
  const already =
    left < usualMs
      ? `, and requests are already refused unless they ask for a shorter lifetime than ${formatDuration(usualMs)}`
      : `, and requests for the default lifetime are refused from ${at(end - usualMs)}`;
  const summary = `${which} expires at ${at(end)}, in ${formatRemaining(left)}: then ${what}${already}`;
  const id = fraction < CRITICAL_FRACTION ? 'profile-issuer-about-to-expire' : 'profile-issuer-expiring';
  return alarm(id, { about, summary, remedy });
}

function renewal(profile: CertificateProfile): Remedy {
  const setting = issuerSetting(profile);
  const add = { setting, note: 'add a renewed certificate' };
  if (issuerKeys(profile).length === 1) return [add];
  return [
    add,
    {
      setting,
      when: 'its key is replaced, and all that it issued has expired',
      note: 'remove the certificate instead',
    },
  ];
}

function defaultLifetimeMs({ validity }: CertificateProfile): number {
  return (validity.default ?? validity.max) * 1000;
}

/** An issuer is usable only until a certificate of the default lifetime would outlive it. */
function usableFraction(profile: CertificateProfile, leftMs: number, lifetimeMs: number): number {
  const usualMs = defaultLifetimeMs(profile);
  if (leftMs <= usualMs) return 0;
  // A renewal that is not valid yet leaves more than its own lifetime.
  return (leftMs - usualMs) / (Math.max(leftMs, lifetimeMs) - usualMs);
}

/** Returns the least usable fraction among the issuer keys that default requests use, or undefined if none is. */
export function issuerRemainingRatio(
  profile: CertificateProfile,
  catalog: Pick<KeyCatalog, 'withPublicKey' | 'find'>,
  now: number,
): number | undefined {
  const fractions = issuerKeys(profile)
    .filter(({ spki }) =>
      catalog.withPublicKey(spki).some(({ name, id }) => catalog.find(name, 0)?.id === id),
    )
    .map(({ terms }) => {
      const { end = now, lifetimeMs } = coverage(terms, now);
      return usableFraction(profile, end - now, lifetimeMs);
    });
  return fractions.length === 0 ? undefined : Math.min(...fractions);
}

/** Returns, per issuer key that was ever valid, the validity of the certificate whose expiry stops issuance. */
export function issuerValidityPeriods(profile: CertificateProfile, now: number): readonly Term[] {
  return issuerKeys(profile).flatMap(({ terms }) => {
    const { end, lifetimeMs } = coverage(terms, now);
    if (end !== undefined) return { notBefore: end - lifetimeMs, notAfter: end };
    const ended = terms.filter(({ notAfter }) => notAfter < now);
    return ended.sort((a, b) => a.notAfter - b.notAfter).slice(-1);
  });
}

/** With a different issuer key on each token, a token whose key lacks a certificate cannot sign for the profile. */
export function issuerKeyAlarms(profile: CertificateProfile, keys: readonly PerTokenKeys[]): Alarm[] {
  const certified = new Set(issuerKeys(profile).map(({ sha256 }) => sha256));
  return keys.flatMap(({ id, publicKeys }) => {
    const there = publicKeys.filter((spki) => certified.has(digest(spki))).length;
    const key = id.slice(0, id.lastIndexOf('#'));
    if (there === 0 || there === publicKeys.length || !isProfileFor(profile, key)) return [];
    const summary = `the certificate profile \`${profile.id}\`: ${id} is a different key on each of its tokens, and the issuer has certificates for ${there} of the ${publicKeys.length}: the other tokens cannot issue`;
    return alarm('profile-issuer-key-uncertified', {
      about: [profile.id],
      summary,
      remedy: [
        { command: lastmileLine`public-key ${key} --all`, note: 'print the keys' },
        { setting: issuerSetting(profile), note: 'add a certificate for each key' },
      ],
    });
  });
}

/** A profile that has not opted in to ML-DSA issues nothing while such a key is its key's current version. */
export function mlDsaIssuerAlarms(
  profile: CertificateProfile,
  catalog: Pick<KeyCatalog, 'withPublicKey' | 'find'>,
): Alarm[] {
  if (profile.mlDsaIssuer === true) return [];
  const current = issuerKeys(profile)
    .filter(({ isMlDsa }) => isMlDsa)
    .flatMap(({ spki }) => catalog.withPublicKey(spki))
    .find(({ name, id }) => isProfileFor(profile, name) && catalog.find(name, 0)?.id === id);
  if (current === undefined) return [];
  const summary = `the certificate profile \`${profile.id}\` does not let ${current.id}, an ML-DSA key, sign`;
  const setting = `policy:certificateProfiles[${profile.id}].mlDsaIssuer`;
  const remedy = [{ setting, note: 'set it to true, or rotate the key to another algorithm' }] as const;
  return [alarm('profile-issuer-key-uncertified', { about: [profile.id], summary, remedy })];
}

/** Returns an error message if an issuer key's next version could not issue under one of its profiles. */
export function checkNextIssuerKey(
  profiles: readonly CertificateProfile[],
  next: PerTokenKeys,
  earlier: readonly Uint8Array[],
): string | undefined {
  return problemText(nextIssuerKeyBlocker(profiles, next, earlier)) || undefined;
}

export function nextIssuerKeyBlocker(
  profiles: readonly CertificateProfile[],
  next: PerTokenKeys,
  earlier: readonly Uint8Array[],
): Blocker | undefined {
  const key = next.id.slice(0, next.id.lastIndexOf('#'));
  for (const profile of profiles.filter((one) => isProfileFor(one, key))) {
    const certified = new Set(issuerKeys(profile).map(({ sha256 }) => sha256));
    if (!earlier.some((spki) => certified.has(digest(spki)))) continue;
    const nextKey = issuerKeys(profile).find(({ sha256 }) =>
      next.publicKeys.some((spki) => digest(spki) === sha256),
    );
    if (nextKey === undefined) {
      return {
        id: 'rotation-needs-issuer-certificate',
        fact: `the certificate profile \`${profile.id}\` has no certificate for ${next.id}`,
        advice: `: ${lastmile`keys csr ${key}`} writes the request for the parent CA; add the resulting certificate to the issuer's others (to replace a self-signed root, create a new key instead)`,
      };
    }
    if (nextKey.isMlDsa && profile.mlDsaIssuer !== true) {
      return {
        id: 'rotation-needs-issuer-certificate',
        fact: `the certificate profile \`${profile.id}\` does not let ${next.id}, an ML-DSA key, sign`,
        advice: ': set `mlDsaIssuer: true` in the profile',
      };
    }
  }
  return undefined;
}

/** True if the profile has an issuer certificate for this SubjectPublicKeyInfo. */
export function isIssuerKey(profile: CertificateProfile, spki: Uint8Array): boolean {
  const wanted = digest(spki);
  return issuerKeys(profile).some(({ sha256 }) => sha256 === wanted);
}

function digest(spki: Uint8Array): string {
  return createHash('sha256').update(spki).digest('hex');
}

/** Searches the DER, because `X509Certificate` hides the extension and this module loads no ASN.1 parser. */
function subjectKeyIdentifierOf({ raw }: X509Certificate): string | undefined {
  // OBJECT IDENTIFIER 2.5.29.14, then an OCTET STRING that wraps another.
  const at = raw.indexOf('0603551d0e04', 0, 'hex');
  return at < 0 || raw[at + 7] !== 0x04 ? undefined : raw.toString('hex', at + 9, at + 9 + raw[at + 8]!);
}

function issuerKeys(profile: CertificateProfile): readonly IssuerKey[] {
  const seen = known.get(profile);
  if (seen !== undefined) return seen;
  const byKey = new Map<string, IssuerKey & { terms: Term[]; identifiers: Set<string> }>();
  for (const der of pastedDer(profile.issuer, 'CERTIFICATE')) {
    const certificate = new X509Certificate(der);
    const spki = certificate.publicKey.export({ format: 'der', type: 'spki' });
    const { asymmetricKeyType } = certificate.publicKey;
    const sha256 = digest(spki);
    const subject = certificate.subject?.replaceAll('\n', ', ') ?? '';
    const key = byKey.get(sha256) ?? {
      sha256,
      spki,
      isMlDsa: Object.values(ML_DSA_FACTS).some(({ opensslName }) => opensslName === asymmetricKeyType),
      subject,
      terms: [] as Term[],
      identifiers: new Set<string>(),
    };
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
 * `end` is when continuous validity from `now` stops, or undefined if no certificate is valid now.
 * `lifetimeMs` is the last certificate's lifetime, and `next` is the earliest future start.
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

function formatRemaining(ms: number): string {
  const days = Math.floor(ms / DAY_MS);
  if (days >= 2) return `${days} days`;
  const hours = Math.floor(ms / 3_600_000);
  return hours >= 2 ? `${hours} hours` : `${Math.max(1, Math.floor(ms / 60_000))} minutes`;
}
