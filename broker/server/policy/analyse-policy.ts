/** Parses and checks a policy, and compares it with the previous one. A broker runs this in a thread: see reader.ts. */

import { overlappingRules } from '../../../policy/decide/tenant-overlaps.ts';
import { anyGain } from '../../../policy/diff/any-gain.ts';
import { diffPolicyTexts } from '../../../policy/diff/diff.ts';
import { diffLines, requestParts, voidWarning } from '../../../policy/diff/format-diff.ts';
import { anonymousGainsOf, gainsOf } from '../../../policy/diff/gains.ts';
import {
  type EndingOverlap,
  endingOverlapLine,
  endingOverlaps,
  lastingAfter,
  type StoredText,
} from '../../../policy/diff/lasting-overlaps.ts';
import { changedTenant, isWithinOneTenant } from '../../../policy/diff/tenant-diff.ts';
import { undoesAny } from '../../../policy/diff/undone-changes.ts';
import { weakenedQuorums } from '../../../policy/diff/weakened-quorums.ts';
import { planCarry } from '../../../policy/load/carry.ts';
import { type ActivePolicy, readActivePolicy, readPolicyChange } from '../../../policy/load/change.ts';
import type { PolicyOptions } from '../../../policy/load/load.ts';
import { MAX_ISSUES } from '../../../policy/source/report.ts';
import type { SourceIssue } from '../../../policy/source/source-issue.ts';
import { ENDED_DRY_RUN } from '../../../policy/terms/dry-run.ts';
import { passkeyFingerprint } from '../../common/text/passkey-fingerprint.ts';
import { introducedTerms } from '../../state/capabilities/members.ts';
import { withFirstFindings } from './first-findings.ts';
import { overlapMarkOf, withOverlaps } from './overlap-mark.ts';
import { profileFindings } from './profile-check.ts';
import type { PolicyReadResult, PolicyToRead } from './reader.ts';

const SHOWN_LINES = 20;
/** The kinds of finding that a valid policy gets when its dates pass, or when a restore loses a key that it names. */
const LAPSES: ReadonlySet<string | undefined> = new Set([
  'rotation-window-closed',
  'misspelt-key',
  ENDED_DRY_RUN,
]);
const NOT_COMPARED = { isCompared: false, differences: [] };

export async function analysePolicy(policy: PolicyToRead): Promise<PolicyReadResult> {
  const { bytes, options, before, several, asksForGain = false } = policy;
  if (options.isInForce === true) {
    return { ...withFirstFindings(readActivePolicy(bytes, options).loaded), ...NOT_COMPARED };
  }
  const active = before && readReplaced(before, options);
  const { composed, ...text } = readPolicyChange(bytes, baselineOf(policy, active), options);
  const { loaded } = text;
  const profiles =
    loaded.issues.length > 0
      ? { issues: [], warnings: [] }
      : await profileFindings(composed, loaded, options.now, several);
  const issues = [...loaded.issues, ...profiles.issues].slice(0, MAX_ISSUES);
  const ending = issues.length > 0 ? [] : overlapWarnings(policy, active, { ...text, composed, bytes });
  const checked = withFirstFindings({
    ...loaded,
    issues,
    warnings: [...ending, ...loaded.warnings, ...profiles.warnings],
  });
  if (issues.length > 0 || active === undefined || policy.skipsDiff) {
    return {
      ...checked,
      ...NOT_COMPARED,
      lastingOverlaps: overlapMarkOf(loaded),
      isOutdated: isOutdated(policy),
    };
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

function isOutdated({ bytes, before, staleOrigins }: PolicyToRead): boolean {
  return before !== undefined && staleOrigins !== undefined && undoesAny(bytes, before, staleOrigins);
}

/** Matching every rule with every known workload is slow, and yields only warnings. */
function readReplaced(bytes: Uint8Array, options: PolicyOptions): ActivePolicy {
  const given = { ...options, knownWorkloads: undefined };
  const active = readActivePolicy(bytes, given);
  if (active.loaded.issues.length === 0) return active;
  // One restart can make an identity an administrator and take its keys away.
  return readActivePolicy(bytes, { ...given, administrators: undefined });
}

/** Returns the policy whose findings the change may keep. */
function baselineOf(policy: PolicyToRead, active: ActivePolicy | undefined): ActivePolicy | undefined {
  const { bytes, options } = policy;
  if (policy.wasActive) return readReplaced(bytes, options);
  if (active === undefined || !policy.mayHaveBeenActive) return active;
  const lapsed = readReplaced(bytes, options).loaded.tolerated.filter(({ id }) => LAPSES.has(id[0]));
  return { ...active, loaded: { ...active.loaded, tolerated: [...active.loaded.tolerated, ...lapsed] } };
}

/** Puts each warning at the tenant's rule, because a tenant's owners get only those in their own file. */
function overlapWarnings(
  { warnsOfOverlaps, options }: PolicyToRead,
  active: ActivePolicy | undefined,
  change: ActivePolicy,
): SourceIssue[] {
  const { composed, loaded } = change;
  if (active === undefined || !composed.ok || !warnsOfOverlaps?.size) return [];
  const old = { ...active, loaded: { ...active.loaded, lasting: warnsOfOverlaps } };
  const next = { ...change, loaded: { ...loaded, lasting: lastingAfter(old, change) } };
  const byRule = Map.groupBy(endingOverlaps(old, next, options.now), ({ tenantRule }) => tenantRule);
  return loaded.rules.flatMap(({ id, index }) => {
    const message = overlapWarning(byRule.get(id) ?? []);
    return message === undefined ? [] : composed.places.issue(['rules', index], message);
  });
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
  const diff = { ...result.diff, endingOverlaps: ending };
  const weakened = active.loaded.governance ? [] : weakenedQuorums(active, next, options.now);
  const needsVotes = active.loaded.governance !== undefined || weakened.length > 0;
  return {
    isCompared: true,
    differences: diffLines(diff, passkeyFingerprint),
    ...(needsVotes && { forApprovers: requestParts(diff, passkeyFingerprint) }),
    overlapWarning: overlapWarning(ending),
    afreshWarning: firstLines(carry.afresh, 'counts start afresh'),
    isWithinOneTenant: isWithin,
    introduced: [
      ...introducedTerms(active.loaded, next.loaded),
      ...(carry.needsLinks ? (['carried counts'] as const) : []),
    ],
    weakened,
    counts: { links: carry.links, retired: carry.retired },
    gains: { operator: gains, tenant: isWithin ? gains : anonymousGainsOf(diff, changedTenant(next, diff)) },
    ...(voids.length > 0 && { voidWarning: voidWarning(voids) }),
    ...(gain === undefined ? {} : { possibleGain: gain }),
  };
}

function overlapWarning(ending: readonly EndingOverlap[]): string | undefined {
  return firstLines([...new Set(ending.map(endingOverlapLine))], 'overlaps end');
}

function firstLines(lines: readonly string[], rest: string): string | undefined {
  if (lines.length === 0) return undefined;
  const more = lines.length > SHOWN_LINES ? [`${lines.length - SHOWN_LINES} more ${rest}`] : [];
  return [...lines.slice(0, SHOWN_LINES), ...more].join('; ');
}
