/** Parses and checks a policy, and compares it with the previous one. A broker runs this in a thread: see reader.ts. */

import { anyGain } from '../../../policy/diff/any-gain.ts';
import { diffPolicyTexts } from '../../../policy/diff/diff.ts';
import { diffLines, voidWarning } from '../../../policy/diff/format-diff.ts';
import { anonymousGainsOf, gainsOf } from '../../../policy/diff/gains.ts';
import { isWithinOneTenant } from '../../../policy/diff/tenant-diff.ts';
import { MAX_POLICY_BYTES } from '../../../policy/load/load.ts';
import { type PolicyText, policyTextOf, readPolicyText } from '../../../policy/load/policy-text.ts';
import { composePolicy } from '../../../policy/tenants/compose.ts';
import { passkeyFingerprint } from '../../common/text/passkey-fingerprint.ts';
import { introducedTerms } from '../../state/capabilities/members.ts';
import { profileFindings } from './profile-check.ts';
import type { PolicyReadResult, PolicyToRead } from './reader.ts';

export async function analysePolicy(policy: PolicyToRead): Promise<PolicyReadResult> {
  const { bytes, options, before, several, asksForGain = false } = policy;
  const composed = composePolicy(bytes, options, MAX_POLICY_BYTES);
  const text = policyTextOf(composed, options);
  const { loaded } = text;
  const profiles =
    loaded.issues.length > 0
      ? { issues: [], warnings: [] }
      : await profileFindings(composed, loaded, options.now, several);
  const issues = [...loaded.issues, ...profiles.issues];
  const checked = { ...loaded, issues, warnings: [...loaded.warnings, ...profiles.warnings] };
  if (issues.length > 0 || before === undefined) {
    return { loaded: checked, isCompared: false, differences: [] };
  }
  return { loaded: checked, ...compared(before, text, asksForGain, options.now) };
}

function compared(
  old: Uint8Array,
  next: PolicyText,
  asksForGain: boolean,
  now: number | undefined,
): Omit<PolicyReadResult, 'loaded'> {
  const active = readPolicyText(old, { isInForce: true });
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
