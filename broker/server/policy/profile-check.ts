/** Checks a policy's certificate profiles for errors and upcoming problems before the policy is activated. */

import { type LoadedPolicy, loadComposed, MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import type { YamlPath } from '../../../policy/source/source.ts';
import type { SourceIssue } from '../../../policy/source/source-issue.ts';
import { type ComposedPolicy, composePolicy } from '../../../policy/tenants/compose.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { PerTokenKeys } from '../../keys/public-keys.ts';
import { issuerKeyAlarms, issuerWarnings } from './issuer-validity.ts';

interface ProfileFindings {
  /** Any issue rejects the policy, which would otherwise fail at the first issuance. */
  readonly issues: readonly SourceIssue[];
  readonly warnings: readonly SourceIssue[];
}

interface Finding {
  readonly path: YamlPath;
  readonly message: string;
}

const NO_FINDINGS: ProfileFindings = { issues: [], warnings: [] };

/**
 * Checks expiry only if `now` (epoch milliseconds) is given. `several` lists keys whose material differs per token.
 * @param parsed the file from which the profiles were loaded, to locate the findings
 */
export async function profileFindings(
  parsed: ComposedPolicy,
  { certificateProfiles }: Pick<LoadedPolicy, 'certificateProfiles'>,
  now: number | undefined,
  several: readonly PerTokenKeys[] = [],
): Promise<ProfileFindings> {
  if (certificateProfiles.length === 0) return NO_FINDINGS;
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
    // `checkProfile` also parses the issuer, so skip it to avoid reporting the same error twice.
    if (issues.length === before) attempt(path, () => checkProfile(profile));
    if (issues.length > before) continue;
    // Revocations are stored by this identifier, so a tenant that copied another issuer's could write to its CRL.
    const isTenants = profile.keyPrefix !== undefined && profile.issuer !== 'self';
    if (isTenants && !issuersOf(profile).every(({ isIdentifierOwn }) => isIdentifierOwn))
      issues.push({
        path: [...path, 'issuer'],
        message: "the subject key identifier of a tenant's issuer must be the SHA-1 or SHA-256 of its key",
      });
    const notes = [
      ...(now === undefined ? [] : issuerWarnings(profile, now)),
      ...warningsOf(issuerKeyAlarms(profile, several)),
    ];
    for (const message of notes) warnings.push({ path: [...path, 'issuer'], message });
  }
  if (issues.length === 0 && warnings.length === 0) return NO_FINDINGS;
  if (!parsed.ok) return { issues: parsed.issues, warnings: [] };
  const placed = ({ path, message }: Finding): SourceIssue => parsed.places.issue(path, message);
  return { issues: issues.map(placed), warnings: warnings.map(placed) };
}

/** Like `profileFindings` for an unparsed file. Returns no findings if the file is not a valid policy. */
export async function profileFindingsOf(
  bytes: Uint8Array,
  file: string,
  now: number,
): Promise<ProfileFindings> {
  const composed = composePolicy(bytes, { file }, MAX_POLICY_BYTES);
  const loaded = loadComposed(composed, { file });
  return loaded.issues.length > 0 ? NO_FINDINGS : profileFindings(composed, loaded, now);
}
