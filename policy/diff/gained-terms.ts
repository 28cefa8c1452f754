/** Finds what may be easier under one set of overlapping rules than under another, including effects of their order. */

import { byRank } from '../decide/compiled-rule.ts';
import { contentOverlaps } from '../load/content-overlap.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { ANY_REGION } from '../names/region.ts';
import type { ResolvedRule } from './compared-rules.ts';
import { coversAsMuch, holdersOf, isShutOut, servesSooner, withoutIdleDryRuns } from './held-rules.ts';
import { liftedDenials } from './lifted-denials.ts';
import { withoutNewLimitNames } from './newly-named-limits.ts';
import { admitsOtherEvidence } from './restrictive-change.ts';
import type { SearchBudget } from './search-budget.ts';
import { widerTerms } from './wider-terms.ts';

const STEPS_PER_COMPARISON = 40;

/**
 * Nothing is gained if each new allow rule is within an old one, whatever shadowed that one still shadows it, and each
 * deny rule remains. All rules must match the same workload, key, operation and algorithm.
 * @throws BudgetExhausted
 */
export function gainedTerms(
  from: readonly ResolvedRule[],
  to: readonly ResolvedRule[],
  budget: SearchBudget,
): string[] {
  const old = Object.groupBy(from, ({ rule }) => rule.effect);
  const next = Object.groupBy(to, ({ rule }) => rule.effect);
  const allowed = new AllowRuleComparer(from, to, budget).gains();
  const lifted = liftedDenials(old.deny ?? [], next.deny ?? [], budget);
  return [...new Set([...allowed, ...lifted.map(({ rule }) => `deny rule ${rule.id}`)])];
}

/**
 * True if a rule without a quorum may newly allow requests that needed approval. Takes the same rules as `gainedTerms`.
 * @throws BudgetExhausted
 */
export function liftsApproval(
  from: readonly ResolvedRule[],
  to: readonly ResolvedRule[],
  budget: SearchBudget,
): boolean {
  return new AllowRuleComparer(from, to, budget).liftsApproval();
}

class AllowRuleComparer {
  readonly #old: readonly ResolvedRule[];
  readonly #next: readonly ResolvedRule[];
  readonly #oldWithGuardsOrQuorum: readonly ResolvedRule[];
  readonly #nextById: ReadonlyMap<string, ResolvedRule>;
  readonly #hasEmergencyException: boolean;
  readonly #budget: SearchBudget;

  constructor(from: readonly ResolvedRule[], to: readonly ResolvedRule[], budget: SearchBudget) {
    const old = withoutIdleDryRuns(from.filter(({ rule }) => rule.effect === 'allow'));
    const next = withoutIdleDryRuns(to.filter(({ rule }) => rule.effect === 'allow'));
    this.#hasEmergencyException = from.some(({ rule }) => rule.dynamic?.exceptsEmergency);
    this.#old = old;
    this.#next = next;
    this.#oldWithGuardsOrQuorum = old.filter(
      ({ rule }) => rule.dynamic?.guards.length || rule.dynamic?.quorum,
    );
    this.#nextById = new Map(next.map((one) => [one.rule.id, one]));
    this.#budget = budget;
  }

  gains(): string[] {
    const oldById = new Map(this.#old.map((one) => [one.rule.id, one]));
    const found = new Set<string>();
    for (const rule of this.#next) {
      if (this.#addsNothing(rule)) continue;
      const closest = oldById.get(rule.formerIds.get(rule.rule.id) ?? rule.rule.id) ?? this.#old[0];
      const gains = closest === undefined ? [`rule ${rule.rule.id}`] : this.#gainsOver(closest, rule);
      if (gains.every((gain) => found.has(gain))) continue;
      if (this.#old.some((old) => old !== closest && this.#gainsOver(old, rule).length === 0)) continue;
      for (const gain of gains) found.add(gain);
    }
    return [...found];
  }

  liftsApproval(): boolean {
    const approved = this.#old.filter((one) => needsApproval(one, this.#old));
    const free = this.#old.filter((one) => !needsApproval(one, this.#old));
    return this.#next.some((rule) => {
      if (needsApproval(rule, this.#next)) return false;
      this.#budget.spend(approved.length);
      if (!approved.some((old) => mayShareRequests(old.rule, rule.rule))) return false;
      return free.every((old) => this.#wider(old, rule).length > 0);
    });
  }

  /** A rule that never serves alone adds nothing, unless it can stand in for another rule of its file. */
  #addsNothing(one: ResolvedRule): boolean {
    if (!isShutOut(one, this.#next)) return false;
    const holders = this.#old.flatMap((old) => holdersOf(old, this.#old));
    return !holders.some(
      ({ rule }) => rule.id !== one.rule.id && one.precedence.compare(rule, one.rule) === 0,
    );
  }

  /** Names the rules that held `old`, if nothing holds `rule` as tightly. */
  #lostHolders(old: ResolvedRule, rule: ResolvedRule): string[] {
    const holders = holdersOf(old, this.#old);
    if (holders.length === 0) return [];
    const heirs = [rule, ...holdersOf(rule, this.#next)];
    const isKept = (holder: ResolvedRule): boolean =>
      heirs.some(
        (heir) =>
          (heir === rule || coversAsMuch(heir.rule, holder.rule)) && this.#wider(holder, heir).length === 0,
      );
    return holders.filter((holder) => !isKept(holder)).map((holder) => `the terms of rule ${holder.rule.id}`);
  }

  #gainsOver(old: ResolvedRule, rule: ResolvedRule): string[] {
    const wider = this.#wider(old, rule);
    if (wider.length > 0) return wider;
    const freed = this.#lostHolders(old, rule);
    if (freed.length > 0) return freed;
    const candidates = rule.rule.otherRegions === undefined ? this.#oldWithGuardsOrQuorum : this.#old;
    this.#budget.spend(candidates.length);
    return candidates.flatMap((shadow) => {
      if (!precedes(shadow, old)) return [];
      if (!mayShareRequests(shadow.rule, rule.rule)) return [];
      const term = this.#stricterTerm(shadow, rule);
      if (term === undefined) return [];
      const takesRegions = term === 'other-regions' && this.#comesToHold(old, rule, shadow);
      if (!takesRegions && this.#isStillShadowed(rule, shadow)) return [];
      return [`the precedence of rule ${shadow.rule.id} (${term})`];
    });
  }

  #wider(old: ResolvedRule, next: ResolvedRule): string[] {
    this.#budget.spend(STEPS_PER_COMPARISON);
    const wider = [...widerTerms(old.terms, withoutNewLimitNames(old, next))];
    if (admitsOtherEvidence(old.rule, next.rule)) wider.push('evidence');
    if (servesSooner(old, next)) wider.push('mode');
    const becomesEmergency = next.rule.dynamic?.isEmergency && !old.rule.dynamic?.isEmergency;
    if (becomesEmergency && this.#hasEmergencyException) wider.push('emergency');
    return wider;
  }

  /** A failed guard denies at once, only the first quorum opens an approval, and only one rule's regions apply. */
  #stricterTerm(shadow: ResolvedRule, rule: ResolvedRule): string | undefined {
    if (lacksGuardOf(rule.rule, shadow.rule)) return 'guards';
    if (reachesMoreRegions(rule.rule, shadow.rule)) return 'other-regions';
    const first = shadow.rule.dynamic?.quorum;
    const second = rule.rule.dynamic?.quorum;
    if (first === undefined || second === undefined) return undefined;
    // The caller chooses between an ordinary and an emergency approval.
    if (first.emergency !== second.emergency) return undefined;
    return this.#wider(shadow, rule).some((term) => term.startsWith('quorum')) ? 'quorum' : undefined;
  }

  /** A request that `rule` holds to its terms may run in its regions, even if another rule precedes it. */
  #comesToHold(old: ResolvedRule, rule: ResolvedRule, shadow: ResolvedRule): boolean {
    if (!rule.mayBeHeld || old.precedence.holds(old.rule, shadow.rule)) return false;
    this.#budget.spend(this.#next.length);
    return this.#next.some((one) => rule.precedence.holds(rule.rule, one.rule));
  }

  /** True if a new rule before `rule` takes every request that `shadow` took. Its own gains are found separately. */
  #isStillShadowed(rule: ResolvedRule, shadow: ResolvedRule): boolean {
    // Fewer regions pass no request on. A stricter quorum can: under delegation, it must equal the other party's.
    const takesOver = (heir: ResolvedRule): boolean =>
      precedes(heir, rule) && this.#wider(heir, shadow).every((term) => term === 'other-regions');
    const same = this.#nextById.get(shadow.rule.id);
    if (same !== undefined && takesOver(same)) return true;
    this.#budget.spend(this.#next.length);
    return this.#next.some(takesOver);
  }
}

function needsApproval(one: ResolvedRule, rules: readonly ResolvedRule[]): boolean {
  return [one, ...holdersOf(one, rules)].some(({ rule }) => rule.dynamic?.quorum !== undefined);
}

/** True if the broker may prefer `a` for a request that both rules allow. File order has no effect. */
function precedes(a: ResolvedRule, b: ResolvedRule): boolean {
  const rank = byRank(a.compiled(), b.compiled());
  if (rank !== 0) return rank < 0;
  // Between these two kinds of quorum, the request decides: it has a checksum list or not.
  if (isForManifests(a.rule) !== isForManifests(b.rule)) return true;
  return a.rule.id < b.rule.id;
}

function isForManifests({ dynamic }: LoadedRule): boolean {
  return dynamic?.quorum?.covers === 'manifest' && !dynamic.quorum.emergency;
}

function mayShareRequests(a: LoadedRule, b: LoadedRule): boolean {
  // A dry run lifts a rule's dates.
  return [a, b].some(({ dynamic }) => dynamic?.observeUntil !== undefined) || contentOverlaps(a, b);
}

/** A guard's id includes its rule's id, so the same guard in another rule remembers other values. */
function lacksGuardOf(rule: LoadedRule, other: LoadedRule): boolean {
  const own = rule.dynamic?.guards ?? [];
  return (other.dynamic?.guards ?? []).some(({ id }) => !own.some((guard) => guard.id === id));
}

function reachesMoreRegions(
  { otherRegions: own = [] }: LoadedRule,
  { otherRegions = [] }: LoadedRule,
): boolean {
  return !otherRegions.includes(ANY_REGION) && own.some((region) => !otherRegions.includes(region));
}
