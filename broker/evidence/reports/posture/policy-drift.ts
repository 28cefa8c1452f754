/** Decides which differences between the baseline's policy and the active one fail the posture check. */

import { diffPolicyTexts } from '../../../../policy/diff/diff.ts';
import { type AccessChange, foundChanges } from '../../../../policy/diff/diff-access.ts';
import type { PartChange } from '../../../../policy/diff/diff-parts.ts';
import { accessLine } from '../../../../policy/diff/format-diff.ts';
import { widerKeySettings } from '../../../../policy/diff/other-gains.ts';
import { sampleNames } from '../../../../policy/diff/sample-names.ts';
import type { LoadedPolicy } from '../../../../policy/load/load.ts';
import { termsByKey } from '../../../../policy/load/load-keys.ts';
import type { PolicyText } from '../../../../policy/load/policy-text.ts';
import { isReservedKeyName } from '../../../../policy/names/key-name.ts';
import { matchesPattern, parseKeyPattern } from '../../../../policy/rule/pattern.ts';
import { formatSourceIssue } from '../../../../policy/source/source-issue.ts';
import type { PostureRow } from './checks.ts';
import { splitPartTest } from './split-rules.ts';
import { standInTest } from './stand-in-rules.ts';

/** A change whose result is `pass` is only listed. */
export type Drift = Omit<PostureRow, 'check'>;

interface Side {
  readonly policy: PolicyText;
  /** Null if the keys could not be listed. */
  readonly keys: readonly string[] | null;
  /** See `standInTest`. */
  readonly budgetLosses?: readonly number[];
}

/** Maps a key name to its label in the report. A sample name stands for the future keys under a pattern. */
type KeyNames = ReadonlyMap<string, string>;

/** @param maxSteps as for `diffPolicyTexts` */
export function policyDrift(before: Side, after: Side, maxSteps?: number): Drift[] {
  const compared = diffPolicyTexts(before.policy, after.policy, maxSteps, Date.now());
  if (!compared.ok) {
    const detail = `this release cannot load one of the two policies: ${compared.issues.slice(0, 1).map(formatSourceIssue)}`;
    return [{ subject: 'policy', result: 'unknown', detail }];
  }
  const { diff } = compared;
  const existing = keyNames(before, after.policy.loaded);
  const coversExisting = existingKeyTest(existing);
  const isSplitPart = splitPartTest(before.policy.loaded, after.policy.loaded);
  const isByStandIns = standInTest(before.policy, after.policy, after.budgetLosses ?? []);
  const judge = ({ keys, widenedBy, rules }: AccessChange): Drift['result'] => {
    if (widenedBy?.join() === 'counters' && rules.every(isSplitPart)) return 'pass';
    const isOfLimits = widenedBy?.every((term) => term === 'counters' || term === 'limits');
    if (isOfLimits && isByStandIns(rules)) return 'pass';
    if (widenedBy !== undefined) return 'fail';
    // `random` uses no key.
    if (keys === '') return 'pass';
    if (coversExisting(keys)) return 'fail';
    return before.keys === null ? 'unknown' : 'pass';
  };
  const gains = foundChanges(diff)
    .filter(({ change }) => change === 'gains')
    .map((gain) => ({ subject: gain.keys || gain.operation, result: judge(gain), detail: accessLine(gain) }));
  const otherGains = new Set(diff.otherGains);
  const edits = new Map(diff.parts.map((change) => [`${change.part} ${change.id}`.trim(), describe(change)]));
  const items = [...otherGains.union(edits)].map((subject): Drift => {
    const detail = edits.get(subject) ?? 'changed';
    // `weakerKeys` judges key settings, because an entry may be for a new key.
    if (!otherGains.has(subject) || subject.startsWith('key ')) return { subject, result: 'pass', detail };
    return { subject, result: 'fail', detail: `may allow more: ${detail}` };
  });
  return [
    ...(diff.isCut ? [INCOMPLETE] : []),
    ...gains,
    ...weakerKeys(before, after, existing, otherGains),
    ...items,
  ];
}

const INCOMPLETE: Drift = {
  subject: 'policy',
  result: 'fail',
  detail: 'the comparison is incomplete, because the change is too intricate: somebody may gain access',
};

function describe({ change, fields }: PartChange): string {
  return change === 'changed' ? `changed ${fields.map(({ field }) => field).join(', ')}` : change;
}

/** Includes the names that the policy has terms for, since a key may be created after its rules. */
function keyNames({ policy, keys }: Side, other: LoadedPolicy): KeyNames {
  const patternsOf = (loaded: LoadedPolicy) => [...loaded.rules, ...loaded.keys].flatMap((one) => one.keys);
  const patterns = patternsOf(policy.loaded);
  const taken = new Set([...patterns, ...patternsOf(other)].flatMap(({ segments }) => segments));
  const names = new Map<string, string>();
  for (const pattern of patterns)
    for (const segments of sampleNames(pattern, taken)) names.set(segments.join('/'), pattern.text);
  for (const key of keys ?? []) if (!isReservedKeyName(key)) names.set(key, key);
  return names;
}

/** The returned function takes `AccessChange.keys`, which is a pattern or an intersection of patterns. */
function existingKeyTest(existing: KeyNames): (keys: string) => boolean {
  const names = [...existing.keys()].map((name) => name.split('/'));
  const known = new Map<string, boolean>();
  return (keys) => {
    const patterns = keys.split(' that are also ').map(parseKeyPattern);
    const exact = patterns.find((pattern) => pattern.exact);
    if (exact !== undefined) return existing.has(exact.text);
    const covers =
      known.get(keys) ?? names.some((name) => patterns.every((pattern) => matchesPattern(pattern, name)));
    known.set(keys, covers);
    return covers;
  };
}

/** A new key may have any settings, unless the baseline had an entry that matches it. */
function weakerKeys(before: Side, after: Side, existing: KeyNames, gains: ReadonlySet<string>): Drift[] {
  const oldEntry = termsByKey(before.policy.loaded.keys);
  const newEntry = termsByKey(after.policy.loaded.keys);
  const found = new Map<string, Drift>();
  for (const [name, subject] of new Map([...keyNames(after, before.policy.loaded), ...existing])) {
    if (!existing.has(name) && oldEntry(name) === undefined) continue;
    if (![oldEntry(name), newEntry(name)].some((entry) => entry && gains.has(`key ${entry.id}`))) continue;
    const weaker = widerKeySettings(before.policy, after.policy, name);
    if (weaker.length > 0)
      found.set(subject, { subject, result: 'fail', detail: `weaker key settings: ${weaker.join(', ')}` });
  }
  return [...found.values()];
}
