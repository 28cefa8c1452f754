/** Finds the ways in which a plan's allow rules can serve one request, and why a matching rule cannot. */

import type { Allowance, DryRunOutcome, Guard, Limit, RuleVerdict } from '../decision.ts';
import { overrides } from '../terms/emergency.ts';
import type { EvaluationContext } from '../terms/evaluation-context.ts';
import { type CompiledRule, denyRuleMatches } from './compiled-rule.ts';
import { jointTerms, type Match } from './joint-terms.ts';
import type { Mode, Peers } from './peers.ts';

const ONLY_RECORDS = 'it is a dry run beside an enforced rule, so it only records';
const NO_RULES: readonly CompiledRule[] = [];

export class Matching {
  /** In the order of `Decision.alternatives`. */
  readonly alternatives: Allowance[] = [];
  readonly observed: DryRunOutcome[] = [];
  readonly #context: EvaluationContext;
  readonly #denies: readonly CompiledRule[];
  readonly #peers: Peers | undefined;
  readonly #covering: readonly CompiledRule[];
  /** The rules whose own terms the request meets. */
  readonly #matches: Match[] = [];
  readonly #conflicts: readonly string[] = [];

  /** @param allows those that no matching deny rule stops */
  constructor(
    allows: readonly CompiledRule[],
    { denies, peers }: { readonly denies: readonly CompiledRule[]; readonly peers: Peers | undefined },
    context: EvaluationContext,
  ) {
    this.#context = context;
    this.#denies = denies;
    this.#peers = peers;
    this.#covering = peers?.covering(context) ?? NO_RULES;
    for (const rule of allows) this.#try(rule);
    let matches: readonly Match[] = this.#matches;
    if (peers !== undefined && this.#covering.length > 0) {
      const joint = jointTerms(matches, this.#covering, peers.precedence);
      matches = joint.matches;
      this.#conflicts = joint.conflicts;
    }
    for (const { allowance } of matches) this.alternatives.push(allowance);
  }

  #try(rule: CompiledRule): void {
    const context = this.#context;
    const mode = this.modeOf(rule);
    if (mode !== 'enforced') this.observed.push(observe(rule, mode, context));
    if (mode === 'records') return;
    const terms = mode === 'lifted' ? rule.dynamic?.inDryRun : rule.dynamic;
    const guards: Guard[] = [];
    if (terms !== undefined && terms.gaps(context, guards, false).length > 0) return;
    const allowance: Allowance = {
      rule: rule.id,
      limits: terms?.limits ?? [],
      guards,
      ...(terms?.quorum === undefined ? {} : { quorum: terms.quorum }),
      ...(terms?.isEmergency && terms.quorum === undefined && { isBreakGlass: true }),
      isOpenAt: (now, clockDoubtMs) => {
        const then = context.at(now, clockDoubtMs);
        if (this.#denies.some((deny) => !overrides(rule, deny) && denyRuleMatches(deny, then))) return false;
        if (this.modeOf(rule, then) !== mode) return false;
        if (this.#peers?.hasNewHolder(this.#covering, then)) return false;
        return terms === undefined || terms.stillMatches(then);
      },
    };
    this.#matches.push({ rules: [rule], allowance });
  }

  modeOf(rule: CompiledRule, context = this.#context): Mode {
    return this.#peers?.modeOf(rule, context) ?? 'enforced';
  }

  /** Says why the rules that match cannot serve. The texts are safe to return to the caller. */
  obstacles(): readonly string[] {
    if (this.#conflicts.length > 0) return this.#conflicts;
    return [...new Set(this.#matches.flatMap(({ rules }) => rules.flatMap((rule) => this.#obstacle(rule))))];
  }

  /** Returns the ids of the platform's rules that hold a matching rule of a tenant. */
  platformHolders(): string[] {
    const matching = this.#matches.flatMap(({ rules }) => rules).filter((rule) => this.#isOfTenant(rule));
    const holders = matching.flatMap((rule) => this.#holdersOf(rule));
    return holders.filter((holder) => !this.#isOfTenant(holder)).map(({ id }) => id);
  }

  /** Adds what the other rules mean for `rule` to the verdict on its own terms. */
  explain(rule: CompiledRule, verdict: RuleVerdict): RuleVerdict {
    const outcome = this.observed.find((one) => one.rule === rule.id);
    if (outcome !== undefined && this.modeOf(rule) === 'records') {
      const missing = [ONLY_RECORDS, ...outcome.missing.map((gap) => `dry run: ${gap}`)];
      return { ...verdict, matched: false, missing };
    }
    const [holder] = verdict.matched ? this.#holdersOf(rule) : NO_RULES;
    if (holder === undefined) return verdict;
    const covered = `${this.#nameFor(rule, holder)} covers this request`;
    if (this.alternatives.some(({ rule: id, joined }) => id === rule.id || joined?.includes(rule.id))) {
      return { ...verdict, missing: [...verdict.missing, `${covered}, so the terms of both apply`] };
    }
    return {
      ...verdict,
      matched: false,
      missing: [`${covered}, and does not list this rule in \`alternatives\``],
    };
  }

  #obstacle(rule: CompiledRule): string[] {
    return this.#holdersOf(rule).map((holder) =>
      this.#isOfTenant(holder) === this.#isOfTenant(rule) || this.#isOfTenant(holder)
        ? `rule ${holder.id}: it covers this request, which does not meet its terms`
        : `rule ${rule.id}: a rule of the platform covers this request, which does not meet that rule's terms`,
    );
  }

  /** A tenant's owners read the verdicts on their rules, and must not learn the platform's ids. */
  #nameFor(rule: CompiledRule, holder: CompiledRule): string {
    const isHidden = this.#isOfTenant(rule) && !this.#isOfTenant(holder);
    return isHidden ? 'a rule of the platform' : `the rule ${holder.id}`;
  }

  #holdersOf(rule: CompiledRule): CompiledRule[] {
    return this.#covering.filter((holder) => this.#peers?.precedence.holds(holder.loaded, rule.loaded));
  }

  #isOfTenant(rule: CompiledRule): boolean {
    return this.#peers?.precedence.isOfTenant(rule) === true;
  }
}

function observe({ id, dynamic }: CompiledRule, mode: Mode, context: EvaluationContext): DryRunOutcome {
  const limits = dynamic?.limits ?? [];
  return {
    rule: id,
    missing: dynamic?.gaps(context, [], true) ?? [],
    limits: mode === 'records' ? limits.map((limit) => withOwnCounter(id, limit)) : limits,
  };
}

/** A rule that serves nothing must not use up a named limit that other rules enforce. */
function withOwnCounter(rule: string, limit: Limit): Limit {
  return limit.name === undefined ? limit : { ...limit, id: `${rule}/${limit.id}`, name: undefined };
}
