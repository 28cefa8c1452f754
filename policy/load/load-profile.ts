/** Loads and validates a certificate profile. */

import type { CertificateProfile } from '../decision.ts';
import { parseDuration } from '../names/duration.ts';
import { PatternError, parseSpiffeIdPattern } from '../rule/pattern.ts';
import type { CertificateProfileDocument } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource } from '../source/source-issue.ts';

const CERTIFICATE = /-----BEGIN CERTIFICATE-----\s[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----/g;
/** Only an ML-DSA issuer needs more: one ML-DSA-87 certificate has 10,000 characters. */
const MAX_CLASSICAL_ISSUER_CHARACTERS = 65_536;
const MAX_BACKDATE_SECONDS = 3600;
const CRL_SECONDS = { min: 60, max: 30 * 86_400 };

/** Runs every check that does not need to parse the issuer's certificates. The broker parses those. */
export function loadProfile(
  profile: CertificateProfileDocument,
  path: YamlPath,
  report: Report,
): CertificateProfile {
  checkIssuer(profile, [...path, 'issuer'], report);
  for (const [i, uri] of (profile.names.uri ?? []).entries())
    checkUri(uri, profile.ca !== undefined, [...path, 'names', 'uri', i], report);
  const { keyUsage, ca } = profile;
  if (keyUsage.includes('keyCertSign') !== (ca !== undefined)) {
    report.refuse(
      [...path, 'keyUsage'],
      '`keyCertSign` and `ca` must be set together (RFC 5280, section 4.2.1.9)',
    );
  }
  if (new Set(keyUsage).size !== keyUsage.length)
    report.refuse([...path, 'keyUsage'], '`keyUsage` has a duplicate');
  const at = [...path, 'validity'];
  const max = seconds(profile.validity.max) ?? 0;
  const preset = seconds(profile.validity.default);
  const backdate = seconds(profile.validity.backdate);
  if (max < 1 || max % 1 !== 0)
    report.refuse([...at, 'max'], '`max` must be a whole number of seconds, at least 1s');
  if (preset !== undefined && (preset > max || preset < 1))
    report.refuse([...at, 'default'], '`default` must be between 1s and `max`');
  if (backdate !== undefined && backdate > MAX_BACKDATE_SECONDS)
    report.refuse([...at, 'backdate'], '`backdate` must be at most 1h');
  const crl = profile.crl && {
    ...withoutUndefined(profile.crl),
    validity: seconds(profile.crl.validity) ?? 0,
  };
  if (crl !== undefined && profile.issuer === 'self')
    report.refuse(
      [...path, 'crl'],
      'a self-signed certificate cannot be revoked: set `crl` on the profiles that it issues for',
    );
  if (
    crl !== undefined &&
    (crl.validity < CRL_SECONDS.min || crl.validity > CRL_SECONDS.max || crl.validity % 1 !== 0)
  )
    report.refuse(
      [...path, 'crl', 'validity'],
      '`validity` must be a whole number of seconds from 1m to 30d',
    );
  return {
    id: profile.id,
    issuer: profile.issuer,
    subject: withoutUndefined(profile.subject),
    names: withoutUndefined(profile.names),
    ...(profile.wildcards === undefined ? {} : { wildcards: profile.wildcards }),
    validity: {
      max,
      ...(preset === undefined ? {} : { default: preset }),
      ...(backdate === undefined ? {} : { backdate }),
    },
    keyUsage,
    ...(profile.extKeyUsage === undefined ? {} : { extKeyUsage: profile.extKeyUsage }),
    ...(ca === undefined ? {} : { ca: withoutUndefined(ca) }),
    ...(profile.possession === undefined ? {} : { possession: profile.possession }),
    ...withoutUndefined({ mlDsaIssuer: profile.mlDsaIssuer, mlDsaSubjects: profile.mlDsaSubjects }),
    ...(crl === undefined ? {} : { crl }),
  };
}

function checkIssuer(
  { issuer, mlDsaIssuer }: CertificateProfileDocument,
  path: YamlPath,
  report: Report,
): void {
  if (issuer === 'self') return;
  if (mlDsaIssuer === undefined && issuer.length > MAX_CLASSICAL_ISSUER_CHARACTERS) {
    report.refuse(path, '`issuer` has more than 65,536 characters, which needs `mlDsaIssuer`');
  }
  if (issuer.includes('PRIVATE KEY')) {
    report.refuse(
      path,
      '`issuer` contains a private key: remove it from the file and treat it as compromised',
    );
  } else if (issuer.replace(CERTIFICATE, '').trim() !== '' || issuer.trim() === '') {
    report.refuse(path, '`issuer` must be `self` or contain only PEM certificates');
  }
}

function checkUri(uri: string, isCa: boolean, path: YamlPath, report: Report): void {
  if (!uri.startsWith('spiffe:')) {
    const star = uri.indexOf('*');
    if (!/^[a-z][a-z0-9+.-]*:/.test(uri) || (star >= 0 && (star !== uri.length - 1 || !uri.endsWith('/*')))) {
      report.refuse(path, `${quoteSource(uri)} is neither a URI nor a prefix that ends in \`/*\``);
    }
    return;
  }
  try {
    // A CA's SPIFFE ID has no path, but a pattern needs one.
    parseSpiffeIdPattern(isCa && /^spiffe:\/\/[^/]+$/.test(uri) ? `${uri}/**` : uri);
  } catch (error) {
    if (!(error instanceof PatternError)) throw error;
    report.refuse(path, `${quoteSource(uri)} ${error.message}`, error.expected);
  }
}

function seconds(text: string | undefined): number | undefined {
  const ms = text === undefined ? undefined : parseDuration(text);
  return ms === undefined ? undefined : ms / 1000;
}

type Present<T> = { readonly [name in keyof T]?: Exclude<T[name], undefined> };

function withoutUndefined<T extends object>(object: T): Present<T> {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined)) as Present<T>;
}
