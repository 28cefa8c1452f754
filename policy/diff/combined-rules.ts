/** Finds gains in requests that need two rules at once, which a stricter or redundant rule can newly allow. */

import type { LoadedRule } from '../load/load-rule.ts';
import type { PolicyText } from '../load/policy-text.ts';
import { canonical } from '../names/canonical.ts';
import { type Pattern, patternsOverlap } from '../rule/pattern.ts';
import { PatternIndex } from '../rule/pattern-index.ts';
import { isForEmergencies } from '../terms/emergency.ts';
import { sortedQuorum } from '../terms/sorted.ts';
import { widenings } from './direction.ts';
import { RULE, type RuleTerms } from './directions.ts';
import { resolvedLimits } from './resolved-limits.ts';
import { BudgetExhausted, SearchBudget } from './search-budget.ts';
import { writtenPolicy } from './wider-terms.ts';

interface QuorumRule extends LoadedRule {
  /** Equal for two rules if one approval can meet both. */
  readonly quorum: string;
  /** Everything but the quorum. */
  readonly terms: RuleTerms;
}

const MAX_STEPS = 1_000_000;
const MIGRATION = ['decrypt-raw', 're-encrypt'] as const;

export interface GainSearch {
  readonly found: readonly string[];
  /** True if the search reached its bound. */
  readonly isCut: boolean;
}

/** Finds the ids of the rules that may make a delegated request or a raw migration easier. */
export function newlyCombinedRules(before: PolicyText, after: PolicyText, maxSteps = MAX_STEPS): GainSearch {
  const comparer = new CombinationComparer(before, after, new SearchBudget(maxSteps));
  let isCut = false;
  const found = comparer.ids.filter((id) => {
    try {
      return comparer.mayGain(id);
    } catch (error) {
      if (!(error instanceof BudgetExhausted)) throw error;
      // A changed rule that could not be examined counts as a gain.
      isCut = true;
      return true;
    }
  });
  return { found, isCut };
}

/** Returns the rules that share a key and an operation with a rule. */
type Neighbours<T> = (rule: LoadedRule) => T[];

class CombinationComparer {
  readonly ids: readonly string[];
  readonly #old: ReadonlyMap<string, QuorumRule>;
  readonly #next: ReadonlyMap<string, QuorumRule>;
  readonly #oldNeighbours: Neighbours<QuorumRule>;
  readonly #newNeighbours: Neighbours<QuorumRule>;
  readonly #chargedNeighbours: Neighbours<LoadedRule>;
  readonly #migratingAbroad: ReadonlyMap<string, LoadedRule>;
  readonly #migrating: readonly Neighbours<LoadedRule>[];
  readonly #budget: SearchBudget;

  constructor(before: PolicyText, after: PolicyText, budget: SearchBudget) {
    const old = quorumRules(before);
    const next = quorumRules(after);
    const halves = [before, after].map(({ loaded }) => loaded.rules.filter(allowsMigrationHalf));
    const abroad = areAlike(halves)
      ? []
      : after.loaded.rules.filter((rule) => rule.otherRegions && allowsMigrationHalf(rule));
    this.#migratingAbroad = new Map(abroad.map((rule) => [rule.id, rule]));
    this.#migrating = halves.map((rules) => this.#neighboursAmong(rules));
    this.ids = [...new Set([...old, ...next, ...abroad].map(({ id }) => id))];
    this.#old = new Map(old.map((rule) => [rule.id, rule]));
    this.#next = new Map(next.map((rule) => [rule.id, rule]));
    this.#oldNeighbours = this.#neighboursAmong(old);
    this.#newNeighbours = this.#neighboursAmong(next);
    this.#chargedNeighbours = this.#neighboursAmong(before.loaded.rules.filter(isCharged));
    this.#budget = budget;
  }

  /** @throws BudgetExhausted */
  mayGain(id: string): boolean {
    if (this.#movesMigration(id)) return true;
    const was = this.#old.get(id);
    const rule = this.#next.get(id);
    const hasOtherQuorum = was?.quorum !== rule?.quorum;
    if (was && (hasOtherQuorum || exceeds(was, rule)) && this.#breaksPair(was, rule)) return true;
    if (rule === undefined) return false;
    if (exceeds(rule, was)) return this.#joinsMigration(rule) || this.#formsPair(rule, undefined);
    return hasOtherQuorum && this.#formsPair(rule, was);
  }

  /**
   * A delegated request is denied if the actor's rule and the subject's have different quorums.
   * @param was the earlier rule, if it matched every request that `rule` matches
   */
  #formsPair(rule: QuorumRule, was: QuorumRule | undefined): boolean {
    const neighbours = this.#oldNeighbours(rule);
    const own = new Set(this.#sharingWorkloads(rule, neighbours).map(({ quorum }) => quorum));
    if (own.size === 0) return false;
    const differing = neighbours.filter(({ quorum }) => own.size > 1 || !own.has(quorum));
    return this.#newNeighbours(rule).some((other) => {
      if (other.quorum !== rule.quorum) return false;
      if (was && this.#old.get(other.id)?.quorum === was.quorum) return false;
      return this.#sharingWorkloads(other, differing).length > 0;
    });
  }

  /** Only the first pair with equal quorums opens an approval. Without it, a third rule of either party may decide. */
  #breaksPair(was: QuorumRule, rule: QuorumRule | undefined): boolean {
    const others = this.#oldNeighbours(was).filter(
      (one) => one !== was && isEmergency(one) === isEmergency(was),
    );
    const partners = others.filter(({ quorum }) => quorum === was.quorum);
    // A partner that also matches this rule's workloads now pairs with itself, even if this rule precedes it.
    const hasOtherQuorum = rule !== undefined && rule.quorum !== was.quorum;
    if (hasOtherQuorum && this.#sharingWorkloads(was, partners).length > 0) return true;
    return partners.some((partner) =>
      [was, partner].some((party) => this.#sharingWorkloads(party, others).some((one) => one !== partner)),
    );
  }

  /** A raw migration is denied if one rule charges for `decrypt-raw` and another for `re-encrypt`. */
  #joinsMigration(rule: LoadedRule): boolean {
    if (!rule.operations.includes('decrypt-raw')) return false;
    if (!rule.operations.includes('re-encrypt')) return false;
    return this.#sharingWorkloads(rule, this.#chargedNeighbours(rule)).length > 1;
  }

  /** Only the charged rule's regions apply to a raw migration, and a new limit or quorum can make this rule that one. */
  #movesMigration(id: string): boolean {
    const rule = this.#migratingAbroad.get(id);
    if (rule === undefined) return false;
    const sides = this.#migrating.map((neighbours) =>
      this.#sharingWorkloads(rule, neighbours({ ...rule, operations: MIGRATION })),
    );
    if (areAlike(sides)) return false;
    const [old = []] = sides;
    if (!MIGRATION.every((half) => old.some(({ operations }) => operations.includes(half)))) return false;
    return new Set(old.map(({ otherRegions }) => canonical(otherRegions))).size > 1;
  }

  #sharingWorkloads<T extends LoadedRule>({ workloads }: LoadedRule, rules: readonly T[]): T[] {
    return rules.filter((rule) => this.#overlap(rule.workloads, workloads));
  }

  #neighboursAmong<T extends LoadedRule>(rules: readonly T[]): Neighbours<T> {
    const index = new PatternIndex();
    for (const [i, { keys }] of rules.entries()) for (const key of keys) index.add(key, i);
    const sharing = (key: Pattern): T[] => {
      if (!key.exact) return rules.filter(({ keys }) => this.#overlap(keys, [key]));
      const found = index.find(key.segments);
      this.#budget.spend(found.size);
      return [...found].flatMap((i) => rules[i] ?? []);
    };
    return ({ keys, operations }) =>
      [...new Set(keys.flatMap(sharing))].filter((rule) =>
        rule.operations.some((one) => operations.includes(one)),
      );
  }

  #overlap(some: readonly Pattern[], others: readonly Pattern[]): boolean {
    this.#budget.spend(some.length * others.length);
    return some.some((one) => others.some((other) => patternsOverlap(one, other)));
  }
}

/** True if `rule` may match a request that `other` does not. */
function exceeds(rule: QuorumRule, other: QuorumRule | undefined): boolean {
  return other === undefined || widenings(RULE, other.terms, rule.terms).length > 0;
}

function allowsMigrationHalf({ effect, operations }: LoadedRule): boolean {
  return effect === 'allow' && MIGRATION.some((half) => operations.includes(half));
}

/** True if the lists hold the same rules, wherever they are in the file. */
function areAlike(lists: readonly (readonly LoadedRule[])[]): boolean {
  const texts = lists.map((rules) =>
    rules
      .map((rule) => JSON.stringify({ ...rule, index: 0 }))
      .sort()
      .join(),
  );
  return new Set(texts).size === 1;
}

function isEmergency({ dynamic }: LoadedRule): boolean {
  return isForEmergencies(dynamic);
}

function isCharged({ dynamic }: LoadedRule): boolean {
  if (dynamic?.isEmergency) return true;
  return dynamic !== undefined && (dynamic.limits.length > 0 || dynamic.quorum !== undefined);
}

function quorumRules(text: PolicyText): QuorumRule[] {
  const { rules = [] } = writtenPolicy(text);
  return text.loaded.rules.flatMap((rule) => {
    if (rule.dynamic?.quorum === undefined) return [];
    const { quorum, schedule } = rule.dynamic;
    const written = rules[rule.index];
    return {
      ...rule,
      quorum: canonical(sortedQuorum(quorum)),
      terms: {
        ...written,
        limits: resolvedLimits(text, written),
        quorum: undefined,
        windows: written?.windows && schedule.windows,
      },
    };
  });
}
