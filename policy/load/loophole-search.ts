/** Finds who may allow an operation where a deny rule applies, unless another deny rule of the same file closes it. */

import { implies } from '../condition/implication.ts';
import { operandsOf } from '../condition/operands.ts';
import { coveredOperations, type Operation } from '../operations.ts';
import {
  type Pattern,
  parseKeyPattern,
  parseSpiffeIdPattern,
  patternCovers,
  patternsOverlap,
} from '../rule/pattern.ts';
import { isOpenThroughout } from '../rule/schedule-cover.ts';
import type { Tenant } from '../tenant.ts';
import { overrides } from '../terms/emergency.ts';
import { networkSetOf } from '../terms/networks.ts';
import type { Loophole } from './equivalent-operations.ts';
import { rulesOverlap } from './lint-rules.ts';
import type { LoadedRule } from './load-rule.ts';
import { type RuleSearch, ruleSearch } from './rule-search.ts';
import { TermOverlaps } from './term-overlap.ts';

const SIDES = ['keys', 'workloads'] as const;
/** The position of a rule that stands for another file. */
const ANY_INDEX = -1;

/** An allow rule, or whatever a file that others own may come to allow. */
export type Opener =
  | { readonly kind: 'rule' | 'tenant'; readonly id: string }
  | { readonly kind: 'platform' | 'unfinished search'; readonly id: '' };

type Names = Pick<LoadedRule, (typeof SIDES)[number]>;

/**
 * Reads only the rules of one file, so that no file is refused for another's contents. Another file that can name the
 * same keys counts as allowing everything.
 */
export class LoopholeSearch {
  readonly #rules: readonly LoadedRule[];
  readonly #tenants: readonly (Names & { readonly id: string })[] | undefined;
  readonly #overlaps: TermOverlaps;
  readonly #searches = new Map<string, RuleSearch>();
  readonly #cutSearches = new Set<string>();

  /** @param tenants those of the platform, or undefined if `rules` are a tenant's */
  constructor(rules: readonly LoadedRule[], tenants: readonly Tenant[] | undefined, now: number | undefined) {
    this.#rules = rules;
    this.#tenants = tenants?.map(({ id, prefix, workloads }) => ({
      id,
      keys: [parseKeyPattern(`${prefix}/**`)],
      workloads: workloads.map(parseSpiffeIdPattern),
    }));
    this.#overlaps = new TermOverlaps([], now);
  }

  openers(denial: LoadedRule, { operation, algorithms }: Loophole): Opener[] {
    const wanted: LoadedRule = { ...denial, operations: [operation], algorithms };
    const applying = withoutRequestTests(wanted);
    const isOpenTo = (rule: LoadedRule): boolean =>
      this.#mayShare(applying, rule, operation) && !this.#isClosed(wanted, operation, rule);
    if (this.#tenants === undefined) {
      return isOpenTo(anyRule(wanted, wanted)) ? [{ kind: 'platform', id: '' }] : [];
    }
    const tenants = this.#tenants.filter((tenant) => isOpenTo(anyRule(wanted, tenant)));
    const rules = this.#near(wanted, 'allow', operation).filter(
      (rule) => !overrides(rule, denial) && isOpenTo(asEnforced(rule)),
    );
    const openers = [
      ...rules.map(({ id }): Opener => ({ kind: 'rule', id })),
      ...tenants.map(({ id }): Opener => ({ kind: 'tenant', id })),
    ];
    if (this.#cutSearches.has(`allow ${operation}`)) openers.push({ kind: 'unfinished search', id: '' });
    return openers;
  }

  #mayShare(denial: LoadedRule, allow: LoadedRule, operation: Operation): boolean {
    return rulesOverlap(denial, allow) && this.#overlaps.mayShareInWindows(denial, allow, operation);
  }

  #isClosed(wanted: LoadedRule, operation: Operation, allow: LoadedRule): boolean {
    return this.#search('deny', operation)(allow, (other) => closes(other, wanted, allow)) !== undefined;
  }

  #near(rule: LoadedRule, effect: LoadedRule['effect'], operation: Operation): LoadedRule[] {
    const found = new Set<LoadedRule>();
    this.#search(effect, operation)(rule, (other) => {
      found.add(other);
      return false;
    });
    return [...found];
  }

  #search(effect: LoadedRule['effect'], operation: Operation): RuleSearch {
    return this.#searches.getOrInsertComputed(`${effect} ${operation}`, (name) => {
      const rules = this.#rules.filter(
        (rule) => rule.effect === effect && coveredOperations(rule).includes(operation),
      );
      return ruleSearch(rules, SIDES, () => this.#cutSearches.add(name));
    });
  }
}

/** The widest rule that another file may get. */
function anyRule(wanted: LoadedRule, { keys, workloads }: Names): LoadedRule {
  return { ...wanted, index: ANY_INDEX, effect: 'allow', keys, workloads, dynamic: undefined };
}

/** The open operation is another request, so only the tests of the caller, the key and the time carry over. */
function withoutRequestTests(rule: LoadedRule): LoadedRule {
  if (rule.dynamic?.when === undefined) return rule;
  const tests = operandsOf(rule.dynamic.when, '&&').filter((test) => !/\brequest\b/.test(test));
  // The line break ends a comment.
  const when = tests.map((test) => `(${test}\n)`).join(' && ');
  return { ...rule, dynamic: { ...rule.dynamic, when: when || undefined } };
}

/** A dry run lifts a rule's terms. */
function asEnforced(rule: LoadedRule): LoadedRule {
  return rule.dynamic?.observeUntil === undefined ? rule : { ...rule, dynamic: undefined };
}

/** True only if `other` denies every request that both `wanted` and `allow` match. */
function closes(other: LoadedRule, wanted: LoadedRule, allow: LoadedRule): boolean {
  // An emergency rule that overrides `other` matters only if it does not override `wanted` too.
  const mayBeEmergency =
    allow.index === ANY_INDEX ? !wanted.dynamic?.exceptsEmergency : allow.dynamic?.isEmergency;
  if (mayBeEmergency && other.dynamic?.exceptsEmergency) return false;
  const shared = wanted.algorithms?.filter((name) => allow.algorithms?.includes(name) ?? true) ?? [];
  if (!shared.every((name) => other.algorithms?.includes(name) ?? true)) return false;
  return (
    coversTerms(other, wanted) && SIDES.every((side) => coversShared(other[side], wanted[side], allow[side]))
  );
}

function coversTerms({ dynamic: wide }: LoadedRule, { dynamic: narrow }: LoadedRule): boolean {
  if (wide === undefined) return true;
  if (wide.when !== undefined && !implies(narrow?.when ?? 'true', wide.when)) return false;
  if (wide.networks !== undefined) {
    if (narrow?.networks === undefined) return false;
    if (!networkSetOf(wide.networks).covers(networkSetOf(narrow.networks))) return false;
  }
  return isOpenThroughout([wide.schedule], narrow?.schedule);
}

function coversShared(wide: readonly Pattern[], a: readonly Pattern[], b: readonly Pattern[]): boolean {
  const isOpen = (pattern: Pattern): boolean => !wide.some((one) => patternCovers(one, pattern));
  const open = b.filter(isOpen);
  return !a.filter(isOpen).some((one) => open.some((other) => patternsOverlap(one, other)));
}
