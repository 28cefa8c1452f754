/** Makes the terms of rules in different files, or of a dry run that has ended, hold for the same request. */

import { fitInEntry } from '../counting/charges-size.ts';
import type { Allowance } from '../decision.ts';
import { jointQuorum } from '../rule/joint-quorum.ts';
import type { CompiledRule } from './compiled-rule.ts';
import { MAX_GUARDS, MAX_LIMITS, rank } from './delegation.ts';
import type { Precedence } from './precedence.ts';

/** One way to serve a request, and the matching rules whose terms it has. */
export interface Match {
  readonly rules: readonly CompiledRule[];
  readonly allowance: Allowance;
}

interface JointTerms {
  /** In the order of `Decision.alternatives`. */
  readonly matches: readonly Match[];
  /** Why matching rules could not be joined. */
  readonly conflicts: readonly string[];
}

/**
 * A rule never serves a request that a preceding rule holds it from. A rule that a later rule holds serves only together
 * with a matching ordinary rule of the same precedence as that one.
 * @param covering the strict rules that cover the request, whether or not they match
 */
export function jointTerms(
  matches: readonly Match[],
  covering: readonly CompiledRule[],
  precedence: Precedence,
): JointTerms {
  const joiner = new Joiner(matches, covering, precedence);
  let joined: Match[] = [];
  for (const level of joiner.levels()) joined = joiner.add(joined, level);
  const byCost = (a: Match, b: Match): number =>
    rank(a.allowance) - rank(b.allowance) || Number(isCounted(a)) - Number(isCounted(b));
  return { matches: joined.sort(byCost), conflicts: [...joiner.conflicts] };
}

class Joiner {
  readonly conflicts = new Set<string>();
  readonly #matches: readonly Match[];
  readonly #covering: readonly CompiledRule[];
  readonly #precedence: Precedence;

  constructor(matches: readonly Match[], covering: readonly CompiledRule[], precedence: Precedence) {
    this.#matches = matches;
    this.#covering = covering;
    this.#precedence = precedence;
  }

  /** Returns one rule of each precedence, in order. */
  levels(): CompiledRule[] {
    const all = [...this.#covering, ...this.#matches.flatMap(({ rules }) => rules)];
    const compare = (a: CompiledRule, b: CompiledRule) => this.#precedence.compare(a.loaded, b.loaded);
    return all.sort(compare).filter((rule, i) => i === 0 || compare(all[i - 1] ?? rule, rule) !== 0);
  }

  /** Adds the rules that have the precedence of `level` to the matches of those before them. */
  add(earlier: readonly Match[], level: CompiledRule): Match[] {
    const orderOf = (rule: CompiledRule): number => this.#precedence.compare(rule.loaded, level.loaded);
    const before = this.#covering.filter((rule) => orderOf(rule) < 0);
    const holders = this.#covering.filter((rule) => orderOf(rule) === 0);
    const own = this.#matches.filter(({ rules }) => rules.every((rule) => orderOf(rule) === 0));
    const alone = own.filter((match) => !this.#isHeld(match, before));
    // To join a match that also serves alone would only add terms to it.
    const partners = own.filter((match) => !alone.includes(match) && !isForEmergencies(match));
    const kept = earlier.flatMap((match) =>
      this.#isHeld(match, holders) ? partners.flatMap((partner) => this.#join(match, partner)) : match,
    );
    return [...kept, ...alone];
  }

  #isHeld({ rules }: Match, holders: readonly CompiledRule[]): boolean {
    return holders.some((holder) => rules.some((rule) => this.#precedence.holds(holder.loaded, rule.loaded)));
  }

  #join(first: Match, second: Match): Match[] {
    const rules = [...first.rules, ...second.rules];
    const allowance = jointAllowance(first.allowance, second.allowance);
    if (typeof allowance !== 'string') {
      const joined = rules.map(({ id }) => id).filter((id) => id !== allowance.rule);
      return [{ rules, allowance: { ...allowance, joined } }];
    }
    this.conflicts.add(
      `rule ${second.allowance.rule}: another rule covers this request too, and ${allowance}`,
    );
    return [];
  }
}

function jointAllowance(first: Allowance, second: Allowance): Allowance | string {
  const extra = second.limits.filter(({ id }) => !first.limits.some((limit) => limit.id === id));
  const limits = [...first.limits, ...extra];
  const guards = [...first.guards, ...second.guards];
  const tooMany = limits.length > Math.max(MAX_LIMITS, first.limits.length, second.limits.length);
  if (tooMany || !fitInEntry(limits)) return 'the limits of both do not fit in one audit entry';
  if (guards.length > MAX_GUARDS) return `both have more than ${MAX_GUARDS} guards together`;
  // An approval is bound to the rule that asks for it.
  const deciding = first.quorum === undefined && second.quorum !== undefined ? second : first;
  const quorum = first.quorum && second.quorum ? jointQuorum(first.quorum, second.quorum) : deciding.quorum;
  if (quorum === undefined && deciding.quorum !== undefined) {
    return 'one approval cannot meet both quorums: align their `methods`, `covers`, `wait` and `within`';
  }
  return {
    rule: deciding.rule,
    limits,
    guards,
    quorum,
    isOpenAt: (now, doubtMs) => first.isOpenAt(now, doubtMs) && second.isOpenAt(now, doubtMs),
  };
}

function isForEmergencies({ allowance }: Match): boolean {
  return allowance.isBreakGlass === true || allowance.quorum?.emergency === true;
}

function isCounted({ allowance }: Match): boolean {
  return allowance.limits.length + allowance.guards.length > 0;
}
