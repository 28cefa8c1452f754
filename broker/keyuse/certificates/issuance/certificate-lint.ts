/** Checks the requirements that standards place on every certificate, regardless of its profile. */

import { parseSpiffeId } from '../../../../policy/names/spiffe-id.ts';
import { isMlDsaKeyType, UNSUITED_KEY_TYPES } from '../../../../policy/rule/certificate-purposes.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { invalid } from '../../typed/invalid.ts';
import { patternProblem } from './certificate-names.ts';
import { type CertificateProfile, EXTENDED_KEY_USAGES, KEY_USAGES } from './certificate-profile.ts';
import { checkCommonName } from './common-name.ts';
import type { RequestedNames } from './csr.ts';
import { type Issuer, issuersOf, pathLengthProblem } from './issuer.ts';
import type { SubjectKey } from './subject-key.ts';

const ANY_EXTENDED_KEY_USAGE = '2.5.29.37.0';
const OID = /^[0-2](?:\.(?:0|[1-9][0-9]*)){1,30}$/;
const NAME_KINDS = ['dns', 'uri', 'email', 'ip'] as const;

interface Contents {
  readonly subject: readonly { readonly type: string; readonly value: string }[];
  readonly names: RequestedNames;
  /** Undefined for a self-signed certificate, whose key is not known yet. */
  readonly key: Pick<SubjectKey, 'type'> | undefined;
}

const MAX_BACKDATE_SECONDS = 3600;
/** Each profile is checked once in the lifetime of its policy. */
const checked = new WeakSet<CertificateProfile>();

/** Checks a profile when a policy is applied, independently of any request. @throws Failure KEY_UNUSABLE */
export function checkProfile(profile: CertificateProfile): void {
  if (checked.has(profile)) return;
  const problem = patternProblem(profile);
  if (problem !== undefined) throw unusable(problem);
  const { max, default: usual = max, backdate = 0 } = profile.validity;
  if (![max, usual, backdate].every(Number.isSafeInteger) || usual < 1 || usual > max) {
    throw unusable('validity is not in whole seconds, or its default is above its maximum');
  }
  if (backdate < 0 || backdate > MAX_BACKDATE_SECONDS) throw unusable('backdate is over 1 hour');
  checkUsage(profile);
  checkAuthority(profile, profile.issuer === 'self' ? [] : issuersOf(profile));
  checked.add(profile);
}

/**
 * Checks the contents against RFC 5280 and the SPIFFE X.509-SVID specification.
 * @throws Failure REQUEST_INVALID if the request is at fault; KEY_UNUSABLE if the profile is
 */
export function lintCertificate(profile: CertificateProfile, contents: Contents): void {
  checkKey(profile, contents.key);
  const { subject, names } = contents;
  const hasNames = NAME_KINDS.some((kind) => names[kind].length > 0);
  // RFC 5280, sections 4.1.2.4 and 4.1.2.6.
  if (subject.length === 0 && profile.ca !== undefined) throw invalid('a CA needs a subject');
  if (subject.length === 0 && profile.issuer === 'self')
    throw invalid('a self-signed certificate needs a subject');
  if (subject.length === 0 && !hasNames) throw invalid('a certificate without subject needs a name');
  const common = subject.find(({ type }) => type === 'CN');
  if (common !== undefined) checkCommonName(profile, common.value, names);
  checkSpiffe(profile, names);
}

/** Returns the OIDs of the profile's extended key usages. @throws Failure KEY_UNUSABLE */
export function extendedKeyUsages(profile: CertificateProfile): readonly string[] {
  return (profile.extKeyUsage ?? []).map((name) => {
    const oid = Object.hasOwn(EXTENDED_KEY_USAGES, name) ? EXTENDED_KEY_USAGES[name] : name;
    if (oid === undefined || !OID.test(oid)) throw unusable(`extKeyUsage ${name} is not known`);
    if (oid === ANY_EXTENDED_KEY_USAGE)
      throw unusable('anyExtendedKeyUsage is not allowed: it removes all usage restrictions');
    return oid;
  });
}

function checkUsage(profile: CertificateProfile): void {
  const { keyUsage } = profile;
  if (keyUsage.length === 0 || !keyUsage.every((name) => Object.hasOwn(KEY_USAGES, name))) {
    throw unusable('keyUsage is empty or not known');
  }
  extendedKeyUsages(profile);
}

function checkKey({ id, issuer, keyUsage, mlDsaSubjects }: CertificateProfile, key: Contents['key']): void {
  if (key === undefined) return;
  // The subject of a self-signed certificate is its issuer, so `mlDsaIssuer` decides.
  if (isMlDsaKeyType(key.type) && issuer !== 'self' && mlDsaSubjects !== true) {
    throw invalid(`the profile ${id} certifies no ${key.type} key: it needs \`mlDsaSubjects: true\``);
  }
  const unsupported = keyUsage.find((name) => UNSUITED_KEY_TYPES.get(name)?.(key.type));
  if (unsupported !== undefined) {
    throw invalid(`the profile is for ${unsupported}, which ${key.type} keys do not support`);
  }
}

function checkAuthority(profile: CertificateProfile, issuers: readonly Issuer[]): void {
  const { ca, keyUsage } = profile;
  const signsCertificates = keyUsage.includes('keyCertSign');
  // RFC 5280, section 4.2.1.9.
  if (ca === undefined && (signsCertificates || keyUsage.includes('cRLSign'))) {
    throw unusable('keyCertSign and cRLSign are for CA certificates');
  }
  if (ca === undefined) return;
  if (!signsCertificates) throw unusable('a CA certificate needs keyCertSign');
  // One suitable issuer is enough. The signing key determines which one is used.
  const problems = issuers.map(({ pathLength }) => pathLengthProblem(pathLength, profile));
  const [first] = problems;
  if (first !== undefined && !problems.includes(undefined)) throw unusable(first);
}

/** SPIFFE X509-SVID.md, sections 2, 4.1 and 4.3. */
function checkSpiffe(profile: CertificateProfile, { uri }: RequestedNames): void {
  const spiffe = uri.filter((name) => name.startsWith('spiffe:'));
  if (spiffe[0] === undefined) return;
  if (uri.length > 1) throw invalid('a certificate with a SPIFFE ID has exactly one URI');
  const hasPath = parseSpiffeId(spiffe[0]).segments.length > 0;
  if (profile.ca === undefined && !hasPath) throw invalid('a SPIFFE ID of a workload has a path');
  if (profile.ca !== undefined && hasPath) throw invalid('a SPIFFE ID of a CA has no path');
  if (profile.ca === undefined && !profile.keyUsage.includes('digitalSignature')) {
    throw unusable('an X.509-SVID needs digitalSignature');
  }
}

function unusable(problem: string): Failure {
  return new Failure('KEY_UNUSABLE', `the profile cannot be used: ${problem}`, {
    because: 'setting-conflict',
  });
}
