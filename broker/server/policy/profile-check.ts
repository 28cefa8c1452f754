/** Finds what is wrong with the certificate profiles of a policy, and what will be, before it comes into force. */

import { type LoadedPolicy, MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import { readPolicyText } from '../../../policy/load/policy-text.ts';
import type { YamlPath } from '../../../policy/source/source.ts';
import type { SourceIssue } from '../../../policy/source/source-issue.ts';
import { composePolicy } from '../../../policy/tenants/compose.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { SeveralKeys } from '../../keys/public-keys.ts';
import { issuerKeyWarnings, issuerWarnings } from './issuer-terms.ts';

/** What is wrong with certificate profiles, and what will be, each where it stands. */
interface ProfileFindings {
  /** Any of them, and the policy is not taken up, rather than failing at the first certificate. */
  readonly issues: readonly SourceIssue[];
  readonly warnings: readonly SourceIssue[];
}

interface Finding {
  readonly path: YamlPath;
  readonly message: string;
}

const NOTHING: ProfileFindings = { issues: [], warnings: [] };

/**
 * What reads certificates is loaded by the first policy that has a profile.
 *
 * @param now milliseconds of the Unix epoch; undefined: nothing is said of what ends
 * @param several keys that are known to be another on each of their tokens
 */
export async function profileFindings(
  bytes: Uint8Array,
  file: string | undefined,
  { certificateProfiles }: Pick<LoadedPolicy, 'certificateProfiles'>,
  now: number | undefined,
  several: readonly SeveralKeys[] = [],
): Promise<ProfileFindings> {
  if (certificateProfiles.length === 0) return NOTHING;
  const [{ checkProfile }, { issuersOf }] = await Promise.all([
    import('../../keyuse/certificates/issuance/certificate-lint.ts'),
    import('../../keyuse/certificates/issuance/issuer.ts'),
  ]);
  const issues: Finding[] = [];
  const warnings: Finding[] = [];
  const attempt = (path: YamlPath, run: () => unknown): void => {
    try {
      run();
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      issues.push({ path, message: error.message });
    }
  };
  for (const [i, profile] of certificateProfiles.entries()) {
    const path = ['certificateProfiles', i];
    const before = issues.length;
    if (profile.issuer !== 'self') attempt([...path, 'issuer'], () => issuersOf(profile));
    // It reads the issuer as well: what is wrong there is told once.
    if (issues.length === before) attempt(path, () => checkProfile(profile));
    if (issues.length > before) continue;
    // Revocations are kept by that identifier: with another's, a tenant would write into that one's CRL.
    const isTenants = profile.keyPrefix !== undefined && profile.issuer !== 'self';
    if (isTenants && !issuersOf(profile).every(({ isIdentifierOwn }) => isIdentifierOwn))
      issues.push({
        path: [...path, 'issuer'],
        message: "the subject key identifier of a tenant's issuer must be the SHA-1 or SHA-256 of its key",
      });
    const notes = [
      ...(now === undefined ? [] : issuerWarnings(profile, now)),
      ...issuerKeyWarnings(profile, several),
    ];
    for (const message of notes) warnings.push({ path: [...path, 'issuer'], message });
  }
  if (issues.length === 0 && warnings.length === 0) return NOTHING;
  const parsed = composePolicy(bytes, { file }, MAX_POLICY_BYTES);
  if (!parsed.ok) return { issues: parsed.issues, warnings: [] };
  const placed = ({ path, message }: Finding): SourceIssue => parsed.places.issue(path, message);
  return { issues: issues.map(placed), warnings: warnings.map(placed) };
}

/** The same of a file, for who has not read it yet; nothing when it is not a policy at all. */
export async function profileFindingsOf(
  bytes: Uint8Array,
  file: string,
  now: number,
): Promise<ProfileFindings> {
  const { loaded } = readPolicyText(bytes, { file });
  return loaded.issues.length > 0 ? NOTHING : profileFindings(bytes, file, loaded, now);
}
