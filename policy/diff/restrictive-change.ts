/** Proves structurally that no caller gains access from a policy change. An unproven change counts as permissive. */

import { isDryRun, Precedence } from '../decide/precedence.ts';
import { rulesOverlap } from '../load/lint-rules.ts';
import type { LoadedPolicy } from '../load/load.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import type { PolicyDocument, PolicyText } from '../load/policy-text.ts';
import { heldOperations } from '../load/raw-decryption.ts';
import { signDenialTest } from '../load/typed-only.ts';
import { canonical } from '../names/canonical.ts';
import { TYPED_OPERATIONS } from '../operations.ts';
import { isContextWithin } from '../rule/context-terms.ts';
import { type Pattern, patternCovers, patternsOverlap } from '../rule/pattern.ts';
import { readSources } from '../rule/read-sources.ts';
import { areWindowsWithin } from '../rule/window-sets.ts';
import type { Window } from '../rule/windows.ts';
import { ROLE_METHODS, roleMethodMatches } from '../schema/vocabulary.ts';
import { fewer, fewerNetworks } from '../terms/direction.ts';
import { expressionsOf } from '../terms/expressions.ts';
import { RESTRICTING_FIELDS, STATIC_FIELDS } from '../terms/rule-terms.ts';
import { listOf } from './diff-parts.ts';
import { coversAsMuch } from './held-rules.ts';
import { resolvedLimits } from './resolved-limits.ts';

type LoadedRole = LoadedPolicy['roles'][number];

interface RuleWithSource {
  readonly rule: LoadedRule;
  readonly source: PolicyDocument;
}

/** Describes the first change that may grant new access, if any. Both policies must be valid. */
export function possibleGain(before: PolicyText, after: PolicyText): string | undefined {
  // Compare other sections as written, including order, because some of them use the first match.
  const other = changedFields(before.document, after.document).find(
    (part) => !['rules', 'roles', 'calendars', 'limits'].includes(part),
  );
  if (other !== undefined) return `\`${other}\` changes`;
  // Calendars take effect through the windows of rotations and of rules.
  const rotationWindows = ({ loaded }: PolicyText): string =>
    canonical(loaded.keys.map(({ windows }) => windows));
  if (rotationWindows(before) !== rotationWindows(after)) return '`calendars` changes a rotation window';
  // Skip the role for the administrators in lastmile.yaml, which is not part of the file.
  const written = new Set(listOf(after.document['roles']).map(({ id }) => id));
  const role = after.loaded.roles.find(
    (one) =>
      written.has(one.id) && !before.loaded.roles.some((old) => old.id === one.id && isRoleWithin(one, old)),
  );
  if (role !== undefined) return `the role \`${role.id}\` is new or may allow more`;
  return gainByRules(before, after) ?? gainByFreedRules(before, after);
}

function gainByFreedRules(before: PolicyText, after: PolicyText): string | undefined {
  const [first] = freedRules(before, after);
  return first && `the rule \`${first.freed.id}\` may allow requests that \`${first.was.id}\` decided`;
}

/** Removing or narrowing an allow rule frees the rules that it held, and lets a dry run beside it serve. */
export function* freedRules(
  { loaded: before }: PolicyText,
  { loaded: after }: PolicyText,
): Generator<{ readonly was: LoadedRule; readonly freed: LoadedRule }> {
  const precedence = new Precedence(before);
  const allows = before.rules.filter(({ effect }) => effect === 'allow');
  const next = new Map(after.rules.map((rule) => [rule.id, rule]));
  const remaining = allows.filter(({ id }) => next.has(id));
  const dryRuns = remaining.filter(isDryRun);
  if (before.tenants.length === 0 && !allows.some(isDryRun)) return;
  for (const was of allows) {
    const now = next.get(was.id);
    if (now?.effect === 'allow' && isWithin(was, now) && coversAsMuch(now, was)) continue;
    const held = remaining.filter((rule) => precedence.holds(was, rule));
    // A dry run records beside a rule for any algorithm.
    const decided = {
      ...was,
      operations: [...was.operations, ...heldOperations(was)],
      algorithms: undefined,
    };
    for (const freed of [...held, ...dryRuns]) {
      if (freed !== was && rulesOverlap(decided, freed)) yield { was, freed };
    }
  }
}

function gainByRules(before: PolicyText, after: PolicyText): string | undefined {
  const [old, next] = [rulesOf(before), rulesOf(after)];
  for (const [id, { rule }] of next)
    if (rule.effect === 'allow' && old.get(id)?.rule.effect !== 'allow') return `the rule \`${id}\` is new`;
  const allows = after.loaded.rules.filter(({ effect }) => effect === 'allow');
  const crossRegion = allows.filter(({ otherRegions }) => otherRegions !== undefined);
  const freed = new Set(freedKeys(before.loaded.rules, after.loaded.rules).map(({ text }) => text));
  for (const [id, was] of old) {
    const now = next.get(id);
    const changed = now && changedFields(was.source, now.source).filter((field) => field !== 'description');
    if (changed?.length === 0) continue;
    // `isWithin` compares the static fields that affect decisions.
    const terms = changed?.filter((field) => !STATIC_FIELDS.has(field)) ?? [];
    if (was.rule.effect === 'deny') {
      if (!deniesAsMuch(was, now, terms)) return `the rule \`${id}\` may deny less`;
      continue;
    }
    if (now?.rule.effect === 'allow') {
      if (!isWithin(now.rule, was.rule)) return `the rule \`${id}\` matches more requests`;
      const loose = terms.find((field) =>
        field === 'context'
          ? !isContextWithin(now.rule.dynamic?.context, was.rule.dynamic?.context)
          : !isStricter(field, was.source[field], now.source[field]),
      );
      if (loose !== undefined) return `\`${loose}\` of the rule \`${id}\` changes`;
      if (admitsOtherEvidence(was.rule, now.rule)) return `the rule \`${id}\` may accept other evidence`;
    }
    const shadowed = findShadowedRule(was.rule, allows);
    if (shadowed)
      return `the rule \`${shadowed.id}\` may allow requests that \`${id}\` denied or required approval for`;
    const wider = findRuleWithMoreRegions(was.rule, crossRegion);
    if (wider) return `the rule \`${wider.id}\` may allow other regions for requests that \`${id}\` decided`;
    const unblocked = isTyped(was.rule) && findUnblockedRawRule(was.rule, freed, after.loaded.rules);
    if (unblocked)
      return `the rule \`${unblocked.id}\` may allow raw signing with a key that \`${id}\` restricted to typed signing`;
  }
  return undefined;
}

/** @param terms the conditions that changed */
function deniesAsMuch(
  was: RuleWithSource,
  now: RuleWithSource | undefined,
  terms: readonly string[],
): boolean {
  if (now?.rule.effect !== 'deny') return false;
  if (!isWithin(was.rule, now.rule)) return false;
  return terms.every((field) => {
    if (field === 'except-emergency') return now.source[field] === undefined;
    return ['windows', 'networks'].includes(field) && isStricter(field, now.source[field], was.source[field]);
  });
}

/** Resolves the calendars in each source's `windows`, and the names in its `limits`. */
function rulesOf(text: PolicyText): ReadonlyMap<string, RuleWithSource> {
  const { loaded, document } = text;
  const sources = listOf(document['rules']);
  return new Map(
    loaded.rules.map((rule) => {
      const written = sources[rule.index] ?? {};
      const windows = written['windows'] && rule.dynamic?.schedule.windows;
      const source = { ...written, windows, limits: resolvedLimits(text, written) };
      return [rule.id, { rule, source }];
    }),
  );
}

function changedFields(before: PolicyDocument, after: PolicyDocument): string[] {
  return [...new Set([...Object.keys(before), ...Object.keys(after)])].filter(
    (field) => canonical(before[field]) !== canonical(after[field]),
  );
}

function isStricter(field: string, before: unknown, after: unknown): boolean {
  if (before === undefined) return RESTRICTING_FIELDS.has(field);
  if (field === 'windows') {
    return after !== undefined && areWindowsWithin(after as Window[], before as Window[]);
  }
  if (field === 'networks') {
    return after !== undefined && fewerNetworks(before as string[], after as string[]).length === 0;
  }
  if (field === 'alternatives') return fewer(before as string[], after as string[] | undefined).length === 0;
  if (field !== 'limits') return false;
  // Any other field than `max` names another counter, whose count the broker may not keep.
  const next = listOf(after);
  return listOf(before).every(({ max, ...counter }, i) => {
    const { max: lower, ...same } = next[i] ?? {};
    return Number(lower) <= Number(max) && canonical(same) === canonical(counter);
  });
}

/** An added term can widen a rule, by changing which evidence has to meet `evidence`. See `factorsOf`. */
export function admitsOtherEvidence({ dynamic: old }: LoadedRule, { dynamic: next }: LoadedRule): boolean {
  if (!old || !next) return false;
  const was = old.identity?.evidence;
  const now = next.identity?.evidence;
  if (!was || !now) return false;
  const named = (parts: typeof old) => readSources(expressionsOf(parts)).named;
  // Only lastmile.yaml says which sources are hardware, so any of them may be.
  const namesMore = !named(next).isSubsetOf(named(old));
  if (namesMore && was.isOfEveryIssuer) return true;
  if (old.evidence.length > 0) return false;
  if (next.evidence.length > 0) return true;
  const asksForHardware = ({ issuers, strength }: typeof was) =>
    issuers !== undefined || strength === 'hardware-signed';
  return !asksForHardware(was) && (namesMore || asksForHardware(now));
}

export function isWithin(narrow: LoadedRule, wide: LoadedRule): boolean {
  // No list includes the operations of later releases.
  if (narrow.deniesAll && !wide.deniesAll) return false;
  return (
    areCovered(narrow.workloads, wide.workloads) &&
    areCovered(narrow.keys, wide.keys) &&
    narrow.operations.every((operation) => wide.operations.includes(operation)) &&
    (wide.algorithms === undefined ||
      (narrow.algorithms?.every((algorithm) => wide.algorithms?.includes(algorithm)) ?? false))
  );
}

function isRoleWithin(narrow: LoadedRole, wide: LoadedRole): boolean {
  const allows = ({ methods }: LoadedRole, method: string): boolean =>
    methods.some((pattern) => roleMethodMatches(pattern, method));
  return (
    areCovered(narrow.members, wide.members) &&
    canonical(narrow.scope) === canonical(wide.scope) &&
    ROLE_METHODS.every((method) => !allows(narrow, method) || allows(wide, method))
  );
}

export function areCovered(narrow: readonly Pattern[], wide: readonly Pattern[]): boolean {
  return narrow.every((one) => wide.some((other) => patternCovers(other, one)));
}

/** A rule can shadow later ones: a failed guard denies at once, and only the first quorum requests approval. */
function findShadowedRule(was: LoadedRule, allows: readonly LoadedRule[]): LoadedRule | undefined {
  const { guards = [], quorum } = was.dynamic ?? {};
  if (guards.length === 0 && quorum === undefined) return undefined;
  return allows.find(
    (one) =>
      one.id !== was.id && (guards.length > 0 || one.dynamic?.quorum !== undefined) && rulesOverlap(one, was),
  );
}

/** Finds an overlapping rule that allows more regions than `was`. Only the deciding rule's `other-regions` applies. */
function findRuleWithMoreRegions(
  was: LoadedRule,
  crossRegion: readonly LoadedRule[],
): LoadedRule | undefined {
  return crossRegion.find(
    (one) =>
      one.otherRegions?.some((region) => !was.otherRegions?.includes(region)) && rulesOverlap(one, was),
  );
}

export function isTyped({ operations }: LoadedRule): boolean {
  return TYPED_OPERATIONS.some((typed) => operations.includes(typed));
}

/** Returns the key patterns of typed signing rules in `before` that no such rule in `after` covers. */
function freedKeys(before: readonly LoadedRule[], after: readonly LoadedRule[]): Pattern[] {
  const remaining = typedKeys(after);
  const wildcards = [...remaining.values()].filter(({ exact }) => !exact);
  return [...typedKeys(before).values()].filter(
    (key) => !remaining.has(key.text) && !areCovered([key], wildcards),
  );
}

function typedKeys(rules: readonly LoadedRule[]): Map<string, Pattern> {
  const keys = rules.filter((rule) => rule.effect === 'allow' && isTyped(rule)).flatMap((rule) => rule.keys);
  return new Map(keys.map((key) => [key.text, key]));
}

/** Finds a `sign` rule for a key that `was` may have been the last typed signing rule to name, unless it is denied. */
function findUnblockedRawRule(
  was: LoadedRule,
  freed: ReadonlySet<string>,
  rules: readonly LoadedRule[],
): LoadedRule | undefined {
  for (const key of was.keys.filter(({ text }) => freed.has(text))) {
    const raw = rules.filter(({ effect, operations }) => effect === 'allow' && operations.includes('sign'));
    const isDenied = signDenialTest(rules, key);
    const unblocked = raw.find(
      ({ keys, workloads }) => keys.some((one) => patternsOverlap(one, key)) && !isDenied(workloads),
    );
    if (unblocked) return unblocked;
  }
  return undefined;
}
