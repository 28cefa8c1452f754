/** Words the gains that the search finds: those of workloads, of weaker key settings, and of rules that combine. */

import { isMap, type PolicyText } from '../load/policy-text.ts';
import { PatternIndex } from '../rule/pattern-index.ts';
import { bypassedQuorums } from './bypassed-quorums.ts';
import { defaultAt } from './default-values.ts';
import type { AccessChange } from './diff-access.ts';
import { widenings } from './direction.ts';
import { KEY, type KeySettings } from './directions.ts';
import { mergedChanges } from './format-diff.ts';
import { type KeyEntryPair, keyEntryPairs, keysOfPair } from './key-entries.ts';
import { COMBINED_RULE_START, WEAKER_KEYS_START } from './logged-lines.ts';
import type { FoundGain } from './ranked-change.ts';

type Setting = Exclude<keyof KeySettings, 'id' | 'keys' | 'owner' | 'description'>;

/** Says who gains what if a setting gets weaker. A new setting does not compile without an entry. */
const EFFECTS: Readonly<Record<Setting, (next: Partial<KeySettings>) => string>> = {
  destroyAfter: () => 'whoever destroys a version leaves the others less time to cancel that',
  retire: ({ retire }) =>
    retire?.destroy
      ? 'the broker itself destroys their old signing versions'
      : 'their old signing versions may stay trusted, or exist, for longer',
  publish: ({ publish }) => `the verifiers of /${publish?.as} trust whoever signs with them`,
  rotation: ({ rotation }) => {
    const confirmers = rotation?.confirmedBy?.join(', ');
    const confirms = confirmers === undefined ? '' : `, and ${confirmers} can confirm a new one`;
    return `a version may stay in use for longer or change on other terms${confirms}`;
  },
  residency: () => 'their workloads can use them on the tokens of other regions',
  anyDigest: () => 'their workloads can sign the digests of other hashes',
  maxDecryptions: () => 'their workloads get more attempts to decrypt each ciphertext',
  decryptionEpoch: () => 'their workloads get fresh attempts to decrypt each ciphertext',
  canary: () => 'anybody can request them without raising a finding',
};

/** @param otherGains from `otherGains` */
export function foundGains(
  before: PolicyText,
  after: PolicyText,
  access: readonly AccessChange[],
  otherGains: readonly string[],
): FoundGain[] {
  const gains = access.filter(({ change }) => change === 'gains');
  const ofWorkloads = mergedChanges(widestFirst(gains, before));
  return [
    ...bypassedQuorums(before, after, gains),
    ...keyEntryPairs(before, after).flatMap(weakerKeys),
    ...combinedRules(before, after, new Set(otherGains)),
    ...ofWorkloads.map(({ text, first: { workloads, rules, isWithoutApproval } }): FoundGain => {
      const rank = isWithoutApproval ? 'weaker control' : 'wider access';
      return { rank, text, workloads: workloads.split(' that are also '), rules };
    }),
  ];
}

/** Puts the gains of whole patterns, and of keys that a quorum guards, before the many that name one ordinary key. */
function widestFirst(gains: readonly AccessChange[], { loaded }: PolicyText): AccessChange[] {
  const guarded = new PatternIndex();
  for (const { keys, dynamic, index } of loaded.rules) {
    if (dynamic?.quorum === undefined) continue;
    for (const pattern of keys) guarded.add(pattern, index);
  }
  const weightOf = ({ workloads, keys }: AccessChange): number => {
    // Random bytes involve no key.
    if (keys === '') return 0;
    const isPrecious = keys.includes('*') || guarded.find(keys.split('/')).size > 0;
    return 2 * Number(isPrecious) + Number(workloads.includes('*'));
  };
  const weighed = gains.map((gain) => ({ gain, weight: weightOf(gain) }));
  return weighed.sort((one, other) => other.weight - one.weight).map(({ gain }) => gain);
}

function weakerKeys(pair: KeyEntryPair): FoundGain[] {
  const { old, next } = pair;
  const paths = widenings(KEY, old?.settings, next?.settings);
  const item = (old ?? next)?.id;
  if (paths.length === 0 || item === undefined) return [];
  const bySetting = Map.groupBy(paths, (path) => path.replace(/\..*/, '') as Setting);
  const clauses = [...bySetting].map(([setting, own]) => {
    const values = own.map((path) => valueClause(path, pair));
    return `${values.join(' and ')}, so ${EFFECTS[setting](next?.settings ?? {})}`;
  });
  const destroys = bySetting.has('retire') && next?.settings.retire?.destroy === true;
  const rank = destroys || bySetting.has('destroyAfter') ? 'easier destruction' : 'wider access';
  return [{ rank, text: `${WEAKER_KEYS_START}${keysOfPair(pair)}: ${clauses.join('; ')}`, item }];
}

function valueClause(path: string, { old, next }: KeyEntryPair): string {
  const was = valueAt(old?.settings, path);
  const now = valueAt(next?.settings, path);
  if (typeof was === 'object' || typeof now === 'object') return `\`${path}\` changes`;
  return `\`${path}\` is ${now ?? 'not set'} instead of ${was ?? 'not set'}`;
}

function valueAt(settings: KeySettings | undefined, path: string): unknown {
  let value: unknown = settings;
  for (const name of path.split('.')) value = isMap(value) ? value[name] : undefined;
  return value ?? defaultAt(path);
}

function combinedRules(before: PolicyText, after: PolicyText, items: ReadonlySet<string>): FoundGain[] {
  const rules = [...before.loaded.rules, ...after.loaded.rules].filter(({ id }) => items.has(`rule ${id}`));
  const latest = new Map(rules.map((rule) => [rule.id, rule]));
  return [...latest.values()].map(({ id, workloads, keys }) => {
    const who = workloads.map(({ text }) => text).join(', ');
    const which = keys.map(({ text }) => text).join(', ');
    const text = `${COMBINED_RULE_START}the change to the rule ${id} may allow ${who} more delegated requests or raw decryptions with ${which}`;
    return { rank: 'wider access', text, item: id };
  });
}
