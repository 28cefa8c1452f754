/** Parses and checks a policy, and compares it with the previous one. A broker runs this in a thread: see reader.ts. */

import { anyGain } from '../../../policy/diff/any-gain.ts';
import { diffPolicyTexts } from '../../../policy/diff/diff.ts';
import { diffLines, voidWarning } from '../../../policy/diff/format-diff.ts';
import { anonymousGainsOf, gainsOf } from '../../../policy/diff/gains.ts';
import { isWithinOneTenant } from '../../../policy/diff/tenant-diff.ts';
import { readActivePolicy, readPolicyChange } from '../../../policy/load/change.ts';
import type { PolicyText } from '../../../policy/load/policy-text.ts';
import { MAX_ISSUES } from '../../../policy/source/report.ts';
import { passkeyFingerprint } from '../../common/text/passkey-fingerprint.ts';
import { introducedTerms } from '../../state/capabilities/members.ts';
import { withFirstFindings } from './first-findings.ts';
import { profileFindings } from './profile-check.ts';
import type { PolicyReadResult, PolicyToRead } from './reader.ts';

const NOT_COMPARED = { isCompared: false, differences: [] };

export async function analysePolicy(policy: PolicyToRead): Promise<PolicyReadResult> {
  const { bytes, options, before, several, asksForGain = false } = policy;
  if (options.isInForce === true) {
    return { ...withFirstFindings(readActivePolicy(bytes, options).loaded), ...NOT_COMPARED };
  }
  // Matching every rule with every known workload is slow, and yields only warnings.
  const readActive = (text: Uint8Array) => readActivePolicy(text, { ...options, knownWorkloads: undefined });
  const active = before && readActive(before);
  const baseline = policy.wasActive ? readActive(bytes) : active;
  const { composed, ...text } = readPolicyChange(bytes, baseline, options);
  const { loaded } = text;
  const profiles =
    loaded.issues.length > 0
      ? { issues: [], warnings: [] }
      : await profileFindings(composed, loaded, options.now, several);
  const issues = [...loaded.issues, ...profiles.issues].slice(0, MAX_ISSUES);
  const checked = withFirstFindings({
    ...loaded,
    issues,
    warnings: [...loaded.warnings, ...profiles.warnings],
  });
  if (issues.length > 0 || active === undefined || policy.skipsDiff) {
    return { ...checked, ...NOT_COMPARED };
  }
  return { ...checked, ...compared(active, text, asksForGain, options.now) };
}

function compared(
  active: PolicyText,
  next: PolicyText,
  asksForGain: boolean,
  now: number | undefined,
): Omit<PolicyReadResult, 'loaded'> {
  const result = diffPolicyTexts(active, next, undefined, now);
  if (!result.ok)
    return { isCompared: false, differences: ['the policy before is not one that this version reads'] };
  const gain = asksForGain ? anyGain(active, next, result.diff) : undefined;
  const { voids = [] } = result.diff;
  const isWithin = isWithinOneTenant(active, next, result.diff);
  const gains = gainsOf(result.diff);
  return {
    isCompared: true,
    differences: diffLines(result.diff, passkeyFingerprint),
    isWithinOneTenant: isWithin,
    introduced: introducedTerms(active.loaded, next.loaded),
    gains: { operator: gains, tenant: isWithin ? gains : anonymousGainsOf(result.diff) },
    ...(voids.length > 0 && { voidWarning: voidWarning(voids) }),
    ...(gain === undefined ? {} : { possibleGain: gain }),
  };
}
