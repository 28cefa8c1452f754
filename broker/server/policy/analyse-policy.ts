/** Parses and checks a policy, and compares it with the previous one. A broker runs this in a thread: see reader.ts. */

import { overlappingRules } from '../../../policy/decide/tenant-overlaps.ts';
import { anyGain } from '../../../policy/diff/any-gain.ts';
import { diffPolicyTexts } from '../../../policy/diff/diff.ts';
import { diffLines, voidWarning } from '../../../policy/diff/format-diff.ts';
import { anonymousGainsOf, gainsOf } from '../../../policy/diff/gains.ts';
import {
  endingOverlapLine,
  endingOverlaps,
  lastingAfter,
  type StoredText,
} from '../../../policy/diff/lasting-overlaps.ts';
import { isWithinOneTenant } from '../../../policy/diff/tenant-diff.ts';
import { planCarry } from '../../../policy/load/carry.ts';
import { readActivePolicy, readPolicyChange } from '../../../policy/load/change.ts';
import type { PolicyOptions } from '../../../policy/load/load.ts';
import { MAX_ISSUES } from '../../../policy/source/report.ts';
import { passkeyFingerprint } from '../../common/text/passkey-fingerprint.ts';
import { introducedTerms } from '../../state/capabilities/members.ts';
import { withFirstFindings } from './first-findings.ts';
import { overlapMarkOf, withOverlaps } from './overlap-mark.ts';
import { profileFindings } from './profile-check.ts';
import type { PolicyReadResult, PolicyToRead } from './reader.ts';

const SHOWN_OVERLAPS = 20;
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
    return { ...checked, ...NOT_COMPARED, lastingOverlaps: overlapMarkOf(loaded) };
  }
  const old = { ...active, loaded: withOverlaps(active.loaded, policy.lastingOverlaps) };
  const keepsAll = policy.keepsOverlaps === true && policy.lastingOverlaps === undefined;
  const lasting = keepsAll ? overlappingRules(loaded) : lastingAfter(old, { ...text, bytes });
  const next = { ...text, bytes, loaded: { ...loaded, lasting } };
  return {
    ...checked,
    loaded: { ...checked.loaded, lasting },
    lastingOverlaps: keepsAll ? undefined : overlapMarkOf(next.loaded),
    ...compared(old, next, asksForGain, options),
  };
}

function compared(
  active: StoredText,
  next: StoredText,
  asksForGain: boolean,
  options: PolicyOptions,
): Omit<PolicyReadResult, 'loaded'> {
  const carry = planCarry(active.loaded, next.loaded, options);
  const result = diffPolicyTexts(active, next, undefined, options.now, carry);
  if (!result.ok)
    return { isCompared: false, differences: ['the policy before is not one that this version reads'] };
  const gain = asksForGain ? anyGain(active, next, result.diff) : undefined;
  const { voids = [] } = result.diff;
  const isWithin = isWithinOneTenant(active, next, result.diff);
  const gains = gainsOf(result.diff);
  const ending = endingOverlaps(active, next, options.now);
  return {
    isCompared: true,
    differences: diffLines({ ...result.diff, endingOverlaps: ending }, passkeyFingerprint),
    overlapWarning: firstLines([...new Set(ending.map(endingOverlapLine))]),
    isWithinOneTenant: isWithin,
    introduced: [
      ...introducedTerms(active.loaded, next.loaded),
      ...(carry.needsLinks ? (['carried counts'] as const) : []),
    ],
    counts: { links: carry.links, retired: carry.retired },
    gains: { operator: gains, tenant: isWithin ? gains : anonymousGainsOf(result.diff) },
    ...(voids.length > 0 && { voidWarning: voidWarning(voids) }),
    ...(gain === undefined ? {} : { possibleGain: gain }),
  };
}

function firstLines(lines: readonly string[]): string | undefined {
  if (lines.length === 0) return undefined;
  const more = lines.length > SHOWN_OVERLAPS ? [`${lines.length - SHOWN_OVERLAPS} more overlaps end`] : [];
  return [...lines.slice(0, SHOWN_OVERLAPS), ...more].join('; ');
}
