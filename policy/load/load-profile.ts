/** Loads and validates a certificate profile. */

import type { CertificateProfile } from '../decision.ts';
import { parseDuration } from '../names/duration.ts';
import { PatternError, parseSpiffeIdPattern } from '../rule/pattern.ts';
import type { CertificateProfileDocument } from '../schema/schema.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource } from '../source/source-issue.ts';

const CERTIFICATE = /-----BEGIN CERTIFICATE-----\s[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----/g;
const MAX_BACKDATE_SECONDS = 3600;
const CRL_SECONDS = { min: 60, max: 30 * 86_400 };

/** Runs every check that does not need to parse the issuer's certificates. The broker parses those. */
export function loadProfile(
  profile: CertificateProfileDocument,
  path: YamlPath,
  report: Report,
): CertificateProfile {
  checkIssuer(profile.issuer, [...path, 'issuer'], report);
  for (const [i, uri] of (profile.names.uri ?? []).entries())
    checkUri(uri, [...path, 'names', 'uri', i], report);
  const { keyUsage, ca } = profile;
  if (keyUsage.includes('keyCertSign') !== (ca !== undefined)) {
    report.refuse([...path, 'keyUsage'], '`keyCertSign` and `ca` go together (RFC 5280, section 4.2.1.9)');
  }
  if (new Set(keyUsage).size !== keyUsage.length)
    report.refuse([...path, 'keyUsage'], 'a usage stands there twice');
  const at = [...path, 'validity'];
  const max = seconds(profile.validity.max) ?? 0;
  const preset = seconds(profile.validity.default);
  const backdate = seconds(profile.validity.backdate);
  if (max < 1 || max % 1 !== 0) report.refuse([...at, 'max'], 'is less than whole seconds');
  if (preset !== undefined && (preset > max || preset < 1))
    report.refuse([...at, 'default'], '`default` is not within `max`');
  if (backdate !== undefined && backdate > MAX_BACKDATE_SECONDS)
    report.refuse([...at, 'backdate'], '`backdate` is more than 1h');
  const crl = profile.crl && { ...present(profile.crl), validity: seconds(profile.crl.validity) ?? 0 };
  if (crl !== undefined && profile.issuer === 'self')
    report.refuse(
      [...path, 'crl'],
      'nobody revokes a self-signed certificate: `crl` belongs to the profiles below it',
    );
  if (
    crl !== undefined &&
    (crl.validity < CRL_SECONDS.min || crl.validity > CRL_SECONDS.max || crl.validity % 1 !== 0)
  )
    report.refuse([...path, 'crl', 'validity'], 'is not whole seconds from 1m to 30d');
  return {
    id: profile.id,
    issuer: profile.issuer,
    subject: present(profile.subject),
    names: present(profile.names),
    ...(profile.wildcards === undefined ? {} : { wildcards: profile.wildcards }),
    validity: {
      max,
      ...(preset === undefined ? {} : { default: preset }),
      ...(backdate === undefined ? {} : { backdate }),
    },
    keyUsage,
    ...(profile.extKeyUsage === undefined ? {} : { extKeyUsage: profile.extKeyUsage }),
    ...(ca === undefined ? {} : { ca: present(ca) }),
    ...(profile.possession === undefined ? {} : { possession: profile.possession }),
    ...(crl === undefined ? {} : { crl }),
  };
}

function checkIssuer(issuer: string, path: YamlPath, report: Report): void {
  if (issuer === 'self') return;
  if (issuer.includes('PRIVATE KEY')) {
    report.refuse(path, 'a private key stands there: take it out of the file, and hold it for disclosed');
  } else if (issuer.replace(CERTIFICATE, '').trim() !== '' || issuer.trim() === '') {
    report.refuse(path, 'is neither `self` nor certificates in PEM and nothing else');
  }
}

function checkUri(uri: string, path: YamlPath, report: Report): void {
  if (!uri.startsWith('spiffe:')) {
    const star = uri.indexOf('*');
    if (!/^[a-z][a-z0-9+.-]*:/.test(uri) || (star >= 0 && (star !== uri.length - 1 || !uri.endsWith('/*')))) {
      report.refuse(path, `${quoteSource(uri)} is neither a URI nor a prefix that ends in \`/*\``);
    }
    return;
  }
  try {
    parseSpiffeIdPattern(uri);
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

/** Drops the properties whose value is undefined. */
function present<T extends object>(object: T): Present<T> {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined)) as Present<T>;
}
