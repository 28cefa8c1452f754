/** Says what each rule that names a key does now. */

import { escapedTerms } from '../load/lacking-terms.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { operationsReturning } from '../operations.ts';
import { describeAlternatives } from '../rule/alternatives.ts';
import { describeQuorum } from '../rule/describe-quorum.ts';
import { type Pattern, patternsOverlap } from '../rule/pattern.ts';
import { isOpenAtInstant } from '../rule/windows.ts';
import { deniesByRequest, describeTerms } from '../terms/rule-terms.ts';
import type { AccessModel } from './access-model.ts';
import { type KeyUser, timesAndLimits } from './key-users.ts';

export interface KeyRule {
  readonly rule: string;
  readonly workloads: readonly string[];
  readonly operations: readonly string[];
  /** Empty if the rule needs no approval. */
  readonly quorum: string;
  readonly conditions: readonly string[];
  /** The key's other rules that may serve this rule's requests, each with the terms of this rule that it lacks. */
  readonly alternatives: readonly { readonly rule: string; readonly lacks: readonly string[] }[];
  /** An `idle` rule is a deny rule outside its time, or an allow rule for operations that the key does not have. */
  readonly state: 'allows' | 'partly-blocked' | 'blocked' | 'denies' | 'may-deny' | 'idle';
  /** What keeps the rule from doing all that it says. */
  readonly reasons: readonly string[];
}

type Verdict = Pick<KeyRule, 'state' | 'reasons'>;

const EXPIRED = 'the rule has expired';
const READING = operationsReturning('verdict', 'plaintext');

/** @param users from `usersOfKey` */
export function rulesOfKey(model: AccessModel, key: string, users: readonly KeyUser[]): KeyRule[] {
  const rules = model.rulesFor(key);
  const byRule = Map.groupBy(users, ({ rule }) => rule);
  const denies = rules.filter(({ effect, dynamic }) => effect === 'deny' && dynamic === undefined);
  const byId = new Map(rules.map((rule) => [rule.id, rule]));
  return rules.map((rule) => {
    const own = byRule.get(rule.id) ?? [];
    const { quorum } = rule.dynamic ?? {};
    return {
      rule: rule.id,
      workloads: rule.workloads.map(({ text }) => text),
      operations: rule.deniesAll ? ['all'] : rule.operations,
      quorum: quorum === undefined ? '' : describeQuorum(quorum),
      conditions: conditionsOf(model, rule, own),
      alternatives: (rule.alternatives ?? [])
        .flatMap((id) => byId.get(id) ?? [])
        .map((other) => ({ rule: other.id, lacks: escapedTerms(rule, other) })),
      ...(rule.effect === 'deny' ? denyVerdict(model, rule) : allowVerdict(model, key, rule, own, denies)),
    };
  });
}

/** A rule without users, such as a deny rule, has its conditions as written. */
function conditionsOf({ now }: AccessModel, rule: LoadedRule, users: readonly KeyUser[]): string[] {
  const { dynamic, operations } = rule;
  const { observeUntil = 0 } = dynamic ?? {};
  const dryRun = observeUntil > now ? [`a dry run until ${new Date(observeUntil).toISOString()}`] : [];
  const ofUsers = new Set(users.flatMap(({ conditions }) => conditions));
  const general = new Set(describeAlternatives(rule));
  if (users.length > 0 || dynamic === undefined) return [...dryRun, ...ofUsers.difference(general)];
  const terms = operations.flatMap((operation) =>
    describeTerms(dynamic, { operation, maxUsage: ({ max }) => max }),
  );
  return [...new Set([...dryRun, ...timesAndLimits(rule, now), ...terms])];
}

/** False if the key at most verifies and decrypts, as while its current version is suspended. */
export function hasActiveVersion({ permissions }: AccessModel, key: string): boolean {
  return permissions.abilitiesOf(key).some(({ operation }) => !READING.has(operation));
}

function denyVerdict(model: AccessModel, rule: LoadedRule): Verdict {
  const { dynamic } = rule;
  if (model.hasExpired(rule)) return { state: 'idle', reasons: [EXPIRED] };
  if (dynamic && !isOpenAtInstant(dynamic.schedule, model.now)) {
    return { state: 'idle', reasons: ['it does not apply at this time'] };
  }
  return { state: deniesByRequest(dynamic) ? 'may-deny' : 'denies', reasons: [] };
}

function allowVerdict(
  model: AccessModel,
  key: string,
  rule: LoadedRule,
  users: readonly KeyUser[],
  denies: readonly LoadedRule[],
): Verdict {
  if (model.hasExpired(rule)) return { state: 'blocked', reasons: [EXPIRED] };
  const supported = new Set(model.permissions.abilitiesOf(key).map(({ operation }) => operation));
  const lacking = rule.operations.filter((operation) => !supported.has(operation)).join(', ');
  const notes = lacking === '' ? [] : [`no version of the key can do ${lacking}`];
  const stops = new Set([
    ...users.flatMap(({ stoppedBy }) => stoppedBy),
    ...users.flatMap(({ frozenMatches }) => frozenMatches).map((id) => `${id} is frozen`),
    ...rule.workloads.flatMap((pattern) => overridingDenies(rule, pattern, supported, users, denies)),
    ...(hasActiveVersion(model, key) ? [] : notes),
  ]);
  const reasons = [...stops.union(new Set(notes))];
  if (users.some(({ stoppedBy }) => stoppedBy.length === 0)) {
    return { state: stops.size === 0 ? 'allows' : 'partly-blocked', reasons };
  }
  if (stops.size > 0) return { state: 'blocked', reasons };
  return { state: 'idle', reasons: reasons.length > 0 ? reasons : ['the key has none of its algorithms'] };
}

/** Names the unconditional deny rules that take an operation from a workload, or from part of a wildcard. */
function overridingDenies(
  rule: LoadedRule,
  pattern: Pattern,
  supported: ReadonlySet<string>,
  users: readonly KeyUser[],
  denies: readonly LoadedRule[],
): string[] {
  if (denies.length === 0) return [];
  const kept = users
    .filter(({ identity }) => identity === pattern.text)
    .flatMap(({ operations }) => operations);
  const inDoubt = rule.operations
    .filter((operation) => supported.has(operation))
    .filter((operation) => !pattern.exact || !kept.includes(operation));
  return denies
    .filter(({ operations }) => inDoubt.some((operation) => operations.includes(operation)))
    .filter(({ workloads }) => workloads.some((other) => patternsOverlap(pattern, other)))
    .map(({ id }) => `${id} denies it`);
}
