/**
 * Finds every workload that gains or loses access between two policies.
 *
 * Keys that match the same patterns are treated alike, so one sample stands for each such class. For each class, only
 * the rules that name it divide the workloads in the same way. The cost thus follows the pairs that rules name.
 */

import type { LoadedKeyTerms } from '../load/load-keys.ts';
import type { PolicyText } from '../load/policy-text.ts';
import { canonical } from '../names/canonical.ts';
import { coveredOperations, type Operation } from '../operations.ts';
import { type Pattern, patternCovers } from '../rule/pattern.ts';
import { type ComparedRule, comparedRules, SIDES, type Side } from './compared-rules.ts';
import type { PartChange } from './diff-parts.ts';
import {
  type ComparedKey,
  type KeyView,
  type OperationChange,
  operationChanges,
} from './operation-changes.ts';
import { withoutPastFreezes } from './past-freezes.ts';
import { isTyped } from './restrictive-change.ts';
import { type Labelled, type NameClass, nameClasses } from './sample-names.ts';
import { BudgetExhausted, SearchBudget } from './search-budget.ts';

/** The patterns cover every affected name. Other rules may exempt some of the names that they match. */
export interface AccessChange extends OperationChange {
  /** A pattern, or an intersection of patterns joined by ` that are also `. */
  readonly workloads: string;
  /** Like `workloads`. Empty for `random`. */
  readonly keys: string;
}

/** `access` exists only after a complete search, so a caller cannot read it without checking `isCut`. */
export type AccessSearch =
  | { readonly isCut: false; readonly access: readonly AccessChange[] }
  | { readonly isCut: true; readonly partialAccess: readonly AccessChange[] };

/** Returns the changes to display. An empty list proves nothing if the search was cut. */
export function foundChanges(search: AccessSearch): readonly AccessChange[] {
  return search.isCut ? search.partialAccess : search.access;
}

/** A few seconds of CPU time. */
export const MAX_STEPS = 10_000_000;
const STEPS_PER_CHANGE = 100;
const CHARACTERS_PER_STEP = 32;
/** A trust domain and one path segment. */
const MIN_WORKLOAD_SEGMENTS = 2;

type Policies = Readonly<Record<Side, PolicyText>>;

/** A pattern from a rule, from an entry of `keys`, or else from the key prefix of a tenant's certificate profile. */
interface KeyPattern extends Labelled {
  readonly rule?: ComparedRule;
  readonly entry?: { readonly side: Side; readonly settings: LoadedKeyTerms };
}

export interface KeyClass extends ComparedKey {
  /** Each rule that names these keys, with the pattern by which it does. */
  readonly rules: ReadonlyMap<ComparedRule, Pattern | undefined>;
  /** Equal for classes with the same entries of `keys` and the same certificate profiles. */
  readonly settingsId: string;
  /** The patterns of the keys' entries, if their settings changed. */
  readonly changedSettings: readonly Pattern[];
  /** The pattern of a typed signing rule, if only one of the policies has such a rule. */
  readonly changedTyping: readonly Pattern[];
}

/** `parts` comes from `partChanges`. */
export function accessChanges(
  before: PolicyText,
  after: PolicyText,
  parts: readonly PartChange[],
  maxSteps: number = MAX_STEPS,
  now?: number,
): AccessSearch {
  const policies = { before, after };
  const all = comparedRules(policies, parts);
  const rules = now === undefined ? all : withoutPastFreezes(all, now);
  const budget = new SearchBudget(maxSteps);
  const found = new Map<string, { readonly change: AccessChange; readonly order: number }>();
  const finder = new ChangeFinder(budget, (change, matching) => {
    found.set(JSON.stringify(change), { change, order: orderOf(matching, all.length) });
  });
  const changes = () => [...found.values()].sort((a, b) => a.order - b.order).map(({ change }) => change);
  try {
    for (const key of changedKeyClasses(policies, rules, parts, budget)) finder.examine(key);
    const keyless = rules.filter(({ rule }) => rule.operations.includes('random'));
    finder.examine({
      ...keyClass(policies, { sample: [], matches: [] }),
      sample: undefined,
      rules: new Map(keyless.map((rule) => [rule, undefined])),
    });
  } catch (error) {
    if (error instanceof BudgetExhausted) return { partialAccess: changes(), isCut: true };
    throw error;
  }
  return { access: changes(), isCut: false };
}

/** Changes come in the file order of the changed rules, and then of the unchanged ones. */
function orderOf(matching: readonly ComparedRule[], ruleCount: number): number {
  const changed = matching.find(({ isChanged }) => isChanged);
  if (changed !== undefined) return changed.position;
  return ruleCount + (matching.find(({ rule }) => rule.effect === 'allow')?.position ?? 0);
}

/** Yields the classes of keys whose rules or settings changed. @throws BudgetExhausted */
export function* changedKeyClasses(
  policies: Policies,
  rules: readonly ComparedRule[],
  parts: readonly PartChange[],
  budget: SearchBudget,
): Generator<KeyClass> {
  for (const names of nameClasses(keyPatterns(policies, rules, parts), 1, budget)) {
    yield keyClass(policies, names);
  }
}

/** Lists every pattern that can make a policy treat two keys differently. */
function keyPatterns(
  policies: Policies,
  rules: readonly ComparedRule[],
  parts: readonly PartChange[],
): KeyPattern[] {
  const changedEntries = new Set(parts.filter(({ part }) => part === 'key').map(({ id }) => id));
  const all: KeyPattern[] = [];
  for (const rule of rules)
    for (const pattern of rule.rule.keys) all.push({ pattern, isWanted: rule.isChanged, rule });
  for (const side of SIDES) {
    const { keys, certificateProfiles } = policies[side].loaded;
    for (const settings of keys) {
      const isWanted = changedEntries.has(settings.id);
      for (const pattern of settings.keys) all.push({ pattern, isWanted, entry: { side, settings } });
    }
    for (const prefix of new Set(certificateProfiles.flatMap(({ keyPrefix }) => keyPrefix ?? []))) {
      const text = `${prefix}/**`;
      all.push({ pattern: { text, segments: text.split('/'), exact: false }, isWanted: false });
    }
  }
  return all;
}

function keyClass(policies: Policies, { sample, matches }: NameClass<KeyPattern>): KeyClass {
  const rules = firstPatterns(matches);
  const typed = [...rules].filter(([{ rule }]) => rule.effect === 'allow' && isTyped(rule));
  const entries = matches.filter(({ entry }) => entry !== undefined);
  const view = (side: Side): KeyView => {
    const { loaded, document } = policies[side];
    const keys = entries.flatMap(({ entry }) => (entry?.side === side ? [entry.settings] : [])).slice(0, 1);
    return {
      policy: { loaded: { ...loaded, keys }, document },
      typed: typed.filter(([one]) => one.side === side).map(([{ rule }]) => rule.id),
    };
  };
  const before = view('before');
  const after = view('after');
  const settingsOf = ({ policy }: KeyView): string =>
    canonical({ ...policy.loaded.keys[0], keys: undefined });
  const hasSameTyping = (before.typed.length === 0) === (after.typed.length === 0);
  return {
    sample,
    before,
    after,
    rules,
    settingsId: matches
      .flatMap(({ rule, entry, pattern }) => (rule ? [] : `${entry?.side} ${pattern.text}`))
      .join(),
    changedSettings: settingsOf(before) === settingsOf(after) ? [] : entries.map(({ pattern }) => pattern),
    changedTyping: hasSameTyping ? [] : typed.slice(0, 1).map(([, pattern]) => pattern),
  };
}

function firstPatterns(matches: readonly Pick<KeyPattern, 'rule' | 'pattern'>[]): Map<ComparedRule, Pattern> {
  const first = new Map<ComparedRule, Pattern>();
  for (const { rule, pattern } of matches) if (rule && !first.has(rule)) first.set(rule, pattern);
  return first;
}

/** Returns the patterns by which the policies differ for these keys even under unchanged rules. */
function keyChanges({ changedSettings, changedTyping }: KeyClass, operation: Operation): readonly Pattern[] {
  return operation === 'sign' ? [...changedSettings, ...changedTyping] : changedSettings;
}

/** @param matching the rules of both policies that match the change's workloads, keys and operation */
type OnChange = (change: AccessChange, matching: readonly ComparedRule[]) => void;

/** Reports the changes in access to classes of keys. It skips a comparison that an earlier class already needed. */
export class ChangeFinder {
  readonly #budget: SearchBudget;
  readonly #onChange: OnChange;
  readonly #compared = new Set<string>();

  constructor(budget: SearchBudget, onChange: OnChange) {
    this.#budget = budget;
    this.#onChange = onChange;
  }

  /** @throws BudgetExhausted */
  examine(key: KeyClass): void {
    const isAffected = (rule: ComparedRule, operation: Operation): boolean =>
      rule.isChanged || keyChanges(key, operation).length > 0;
    const rules = [...key.rules.keys()];
    const operations = new Set(rules.flatMap(({ rule }) => (rule.effect === 'allow' ? rule.operations : [])));
    for (const operation of operations) {
      this.#budget.spend(rules.length);
      const covering = rules.filter(({ rule }) => coveredOperations(rule).includes(operation));
      if (!covering.some((rule) => isAffected(rule, operation))) continue;
      // Wide rules apply to many classes of keys, mostly with the same result.
      if (!this.#isNew(key, operation, covering, 'every workload')) continue;
      const patterns = covering.flatMap((rule) =>
        rule.rule.workloads.map((pattern) => ({ pattern, rule, isWanted: isAffected(rule, operation) })),
      );
      for (const { matches } of nameClasses(patterns, MIN_WORKLOAD_SEGMENTS, this.#budget))
        this.#compare(key, operation, firstPatterns(matches));
    }
  }

  /** False if an earlier call had the same inputs to the comparison and to the patterns that it reports. */
  #isNew(key: KeyClass, operation: Operation, rules: readonly ComparedRule[], workloads: string): boolean {
    const typing = operation === 'sign' && [key.after.typed.length > 0, key.changedTyping[0]?.text];
    const named = rules.map((rule) => `${rule.position} ${key.rules.get(rule)?.text}`);
    const name = [operation, workloads, key.settingsId, typing, named].join('\n');
    this.#budget.spend(Math.ceil(name.length / CHARACTERS_PER_STEP));
    if (this.#compared.has(name)) return false;
    this.#compared.add(name);
    return true;
  }

  #compare(key: KeyClass, operation: Operation, matching: ReadonlyMap<ComparedRule, Pattern>): void {
    const rules = [...matching.keys()];
    if (!rules.some(({ rule }) => rule.effect === 'allow')) return;
    const workloads = this.#intersection([...matching.values()]);
    if (!this.#isNew(key, operation, rules, workloads)) return;
    const named = rules.flatMap((rule) => key.rules.get(rule) ?? []);
    const keys = this.#intersection([...named, ...keyChanges(key, operation)]);
    for (const found of operationChanges(rules, key, operation, this.#budget)) {
      this.#budget.spend(STEPS_PER_CHANGE + found.rules.length);
      this.#onChange({ ...found, workloads, keys }, rules);
    }
  }

  /** Describes the names that match all patterns, by the narrowest of them. */
  #intersection(patterns: readonly Pattern[]): string {
    let narrowest: Pattern[] = [];
    for (const pattern of patterns) {
      this.#budget.spend(narrowest.length * pattern.segments.length);
      if (narrowest.some((one) => patternCovers(pattern, one))) continue;
      narrowest = [...narrowest.filter((one) => !patternCovers(one, pattern)), pattern];
    }
    return narrowest.map(({ text }) => text).join(' that are also ');
  }
}
