/** Holds what the log knows of an issued certificate against a profile of today, by the checks that issuing makes. */

import { hash } from 'node:crypto';
import { AsnConvert } from '@peculiar/asn1-schema';
import { Certificate } from '@peculiar/asn1-x509';
import type { Facts } from '../../../../policy/decision.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { certificateShape, extendedKeyUsages } from './certificate-lint.ts';
import { namesFor, subjectFor } from './certificate-names.ts';
import { type CertificateProfile, EXTENDED_KEY_USAGES } from './certificate-profile.ts';
import type { SubjectKey } from './subject-key.ts';

/**
 * Why the profile would not make this certificate; empty: it would. Which issuer signed is not looked at.
 *
 * @param facts `request.x509`, as `certificateRequest` makes it
 */
export function profileGaps(profile: CertificateProfile | undefined, facts: Facts): string[] {
  if (profile === undefined) return ['the profile is gone'];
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
    ...refusals(() => void certificateShape(profile, { subject, names, key })),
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
      ca === undefined ? 'the profile makes no CA' : 'the profile makes a CA',
    ),
    ...unless(
      ca?.pathLength === undefined || Number(facts['pathLength']) <= ca.pathLength,
      'the profile allows a shorter path',
    ),
    ...unless(
      facts['possession'] !== 'none' || possession === 'none',
      'the profile wants proof of possession of the key',
    ),
  ];
}

/** `input.sha256` of the entry that tells of a certificate: of its TBSCertificate, base64url. @throws Error for other DER */
export function signedDigest(der: Uint8Array): string {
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
