/** Checks an audited certificate against a current profile, with the same checks as issuance. */

import { hash } from 'node:crypto';
import { AsnConvert } from '@peculiar/asn1-schema';
import { Certificate } from '@peculiar/asn1-x509';
import type { Facts } from '../../../../policy/decision.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { extendedKeyUsages, lintCertificate } from './certificate-lint.ts';
import { namesFor, subjectFor } from './certificate-names.ts';
import { type CertificateProfile, EXTENDED_KEY_USAGES } from './certificate-profile.ts';
import type { SubjectKey } from './subject-key.ts';

/** Returns why the profile would not issue a certificate with these `request.x509` facts. Ignores the issuer. */
export function profileViolations(profile: CertificateProfile | undefined, facts: Facts): string[] {
  if (profile === undefined) return ['the profile no longer exists'];
  const list = (name: string): string[] => [facts[name] ?? []].flat().map(String);
  const subject = Object.entries(facts['subject'] ?? {}).map(([type, value]) => ({
    type,
    value: String(value),
  }));
  const names = { dns: list('dns'), uri: list('uri'), email: list('email'), ip: list('ip') };
  const key = facts['publicKey'] as Pick<SubjectKey, 'type'> | undefined;
  const purposes = list('extKeyUsage').map((name) => EXTENDED_KEY_USAGES[name] ?? name);
  const { validity, ca, possession, keyUsage } = profile;
  const unless = (holds: boolean, gap: string) => (holds ? [] : [gap]);
  return [
    ...refusals(() =>
      unless(
        subjectFor(profile, subject).length === subject.length,
        'the subject lacks an attribute that the profile fixes',
      ),
    ),
    ...refusals(() => void namesFor(profile, names)),
    ...refusals(() => void lintCertificate(profile, { subject, names, key })),
    ...refusals(() =>
      unless(isSameSet(purposes, extendedKeyUsages(profile)), "extKeyUsage is not the profile's"),
    ),
    ...unless(isSameSet(list('keyUsage'), keyUsage), "keyUsage is not the profile's"),
    ...unless(
      Number(facts['lifetime']) <= validity.max,
      `the profile allows at most ${validity.max} seconds`,
    ),
    ...unless(
      facts['ca'] === (ca !== undefined),
      ca === undefined
        ? 'the profile does not issue CA certificates'
        : 'the profile issues only CA certificates',
    ),
    ...unless(
      ca?.pathLength === undefined || Number(facts['pathLength']) <= ca.pathLength,
      'the profile requires a shorter path length',
    ),
    ...unless(
      facts['possession'] !== 'none' || possession === 'none',
      'the profile requires proof of possession of the key',
    ),
  ];
}

/** Returns the audit entry's `input.sha256` (base64url). @throws Error if the DER is not a certificate */
export function tbsCertificateDigest(der: Uint8Array): string {
  return hash('sha256', new Uint8Array(AsnConvert.parse(der, Certificate).tbsCertificateRaw!), 'base64url');
}

function refusals(check: () => string[] | undefined): string[] {
  try {
    return check() ?? [];
  } catch (error) {
    if (error instanceof Failure) return [error.message];
    throw error;
  }
}

function isSameSet(a: readonly string[], b: readonly string[]): boolean {
  return a.every((one) => b.includes(one)) && b.every((one) => a.includes(one));
}
