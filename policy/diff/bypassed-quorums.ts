/** Finds the rules by which a key that needed votes can be used with fewer, whatever the rules' ids and workloads. */

import type { LoadedRule } from '../load/load-rule.ts';
import type { PolicyText } from '../load/policy-text.ts';
import { coveredOperations, type Operation } from '../operations.ts';
import { type Pattern, patternCovers, patternsOverlap } from '../rule/pattern.ts';
import { isIdOf } from '../tenant.ts';
import { impliesQuorum } from '../terms/written-seats.ts';
import type { AccessChange } from './diff-access.ts';
import { widenings } from './direction.ts';
import { RULE, type RuleTerms } from './directions.ts';
import { BYPASS_START } from './logged-lines.ts';
import { allOf, type WrittenItem } from './powers.ts';
import type { FoundGain } from './ranked-change.ts';
import { writtenPolicy } from './wider-terms.ts';

type WrittenQuorum = WrittenItem<'rules'>['quorum'];

interface AllowRule {
  readonly rule: LoadedRule;
  readonly quorum: WrittenQuorum;
  /** Undefined for a rule of the platform. */
  readonly tenant: string | undefined;
}

/** One operation that a rule of the new policy allows with one of its key patterns. */
interface Use extends AllowRule {
  readonly operation: Operation;
  readonly keys: Pattern;
}

export function bypassedQuorums(
  before: PolicyText,
  after: PolicyText,
  gains: readonly AccessChange[],
): FoundGain[] {
  const old = allowRules(before);
  const guards = old.filter(({ rule, quorum }) => quorum !== undefined && !rule.dynamic?.isEmergency);
  if (guards.length === 0) return [];
  const gained = new Map<string, Set<Operation>>();
  for (const { rules, operation, isWithoutApproval } of gains) {
    // Such a gain has this rank already.
    if (isWithoutApproval) continue;
    for (const id of rules) gained.getOrInsert(id, new Set()).add(operation);
  }
  return allowRules(after).flatMap((next) => {
    const operations = [...(gained.get(next.rule.id) ?? [])];
    const uses = operations.flatMap((operation) =>
      next.rule.keys.map((keys): Use => ({ ...next, operation, keys })),
    );
    return uses.flatMap((use) => bypassOf(use, guards, old) ?? []);
  });
}

function allowRules(text: PolicyText): AllowRule[] {
  const { rules = [], tenants = [] } = writtenPolicy(text);
  const quorums = new Map(rules.map(({ id, quorum }) => [id, quorum]));
  const allowing = text.loaded.rules.filter(({ effect }) => effect === 'allow');
  return allowing.map((rule) => ({
    rule,
    quorum: quorums.get(rule.id),
    tenant: tenants.find((tenant) => isIdOf(tenant, rule.id))?.id,
  }));
}

function bypassOf(use: Use, guards: readonly AllowRule[], old: readonly AllowRule[]): FoundGain | undefined {
  const bypassed = guards.filter((guard) => isBypassed(guard, use));
  if (bypassed.length === 0) return undefined;
  if (old.some((one) => isPrecedent(one, use))) return undefined;
  const { id, workloads } = use.rule;
  const who = workloads.map(({ text }) => text).join(', ');
  const guarded = bypassed.flatMap(({ rule }) => rule.keys).filter((one) => patternsOverlap(one, use.keys));
  const keys = new Set(guarded.map((one) => (patternCovers(one, use.keys) ? use.keys : one).text));
  const ids = allOf(bypassed.map(({ rule }) => rule.id));
  const demand = bypassed.length === 1 ? `the rule ${ids} requires` : `the rules ${ids} require`;
  const text = `${BYPASS_START}the rule ${id} lets ${who} ${use.operation} with ${[...keys].join(', ')} without the votes that ${demand}`;
  return { rank: 'weaker control', text, item: id };
}

function isBypassed({ rule, quorum, tenant }: AllowRule, use: Use): boolean {
  // The sentence about a changed rule says how its own quorum changed.
  if (rule.id === use.rule.id) return false;
  // A tenant's owners read this about their own file, and must not learn of the platform's rules.
  if (use.tenant !== undefined && tenant !== use.tenant) return false;
  if (!rule.keys.some((keys) => patternsOverlap(keys, use.keys))) return false;
  // A raw signature can stand for a typed one.
  const guardsSigning = use.operation === 'sign' && rule.operations.some((one) => one.startsWith('sign-'));
  if (!guardsSigning && !coveredOperations(rule).includes(use.operation)) return false;
  return !isAsStrict(use.quorum, quorum);
}

/** True if the old rule already allowed somebody this use with no more votes. */
function isPrecedent({ rule, quorum }: AllowRule, use: Use): boolean {
  if (rule.dynamic?.isEmergency && !use.rule.dynamic?.isEmergency) return false;
  if (!coveredOperations(rule).includes(use.operation)) return false;
  return rule.keys.some((keys) => patternCovers(keys, use.keys)) && isAsStrict(use.quorum, quorum);
}

function isAsStrict(next: WrittenQuorum, old: WrittenQuorum): boolean {
  if (old === undefined) return true;
  if (next === undefined || !impliesQuorum(next, old)) return false;
  return widenings(RULE, withoutSeats(old), withoutSeats(next)).length === 0;
}

/** `RULE` compares the seats by their members, whose changes have sentences of their own. */
function withoutSeats(quorum: NonNullable<WrittenQuorum>): RuleTerms {
  return { quorum: { ...quorum, approvals: 1, of: {}, all: undefined, any: undefined } } as RuleTerms;
}
