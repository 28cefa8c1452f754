/** Lists the workloads and wildcards that allow rules give access now, with their conditions. */

import type { LoadedRule } from '../load/load-rule.ts';
import { describeRate } from '../rule/describe-limit.ts';
import { matchesPattern, type Pattern, patternsOverlap } from '../rule/pattern.ts';
import { type AccessModel, describeFreeze, type Identity } from './access-model.ts';
import type { Permission } from './permissions.ts';

/** What one rule permits to one of its `workloads`. The operations have the same conditions and state. */
export interface KeyUser extends Identity {
  readonly rule: string;
  readonly operations: readonly string[];
  /** Empty if the use needs no approval. */
  readonly quorum: string;
  readonly conditions: readonly string[];
  /** Why no request can pass now. Empty if one can. */
  readonly stoppedBy: readonly string[];
}

const CLOSED = 'closed at this time';
const ONLY_RECORDS = 'a dry run beside an enforced rule only records';

export function usersOfKey(model: AccessModel, key: string): KeyUser[] {
  const current = model.rulesFor(key).filter((rule) => !model.hasExpired(rule));
  const { allow = [], deny = [] } = Object.groupBy(current, ({ effect }) => effect);
  return allow.flatMap((rule) =>
    rule.workloads.flatMap((pattern) => {
      const uses = model.permittedTo(pattern, rule, key).map((one) => useOf(model, pattern, one, deny));
      const alike = Map.groupBy(uses, ({ terms }) => JSON.stringify(terms));
      return [...alike.values()].flatMap((group) =>
        group.slice(0, 1).map(({ terms }) => ({
          ...model.identityOf(pattern),
          rule: rule.id,
          operations: group.map(({ operation }) => operation),
          ...terms,
        })),
      );
    }),
  );
}

/** Returns the keys that some rules let a workload or wildcard use now, and those that it cannot use at present. */
export function keysOf(model: AccessModel, identity: string, permissions: Iterable<Permission>) {
  const usable = new Set<string>();
  const all = new Set<string>();
  for (const permission of permissions) {
    if (permission.key === '' || model.hasExpired(permission.rule)) continue;
    all.add(permission.key);
    if (model.reachOf(identity, permission, instantOf(model)).stoppedBy === '') usable.add(permission.key);
  }
  return { usable: [...usable].sort(), blocked: [...all.difference(usable)].sort() };
}

/** Returns what one allow rule permits to a workload or a wildcard, for each key and operation. */
export function usesOfRule(model: AccessModel, pattern: Pattern, rule: LoadedRule) {
  const denies = model.loaded.rules
    .filter((one) => one.effect === 'deny' && !model.hasExpired(one))
    .filter(({ workloads }) => workloads.some((other) => patternsOverlap(pattern, other)));
  return model.permittedTo(pattern, rule).map((permission) => {
    const segments = permission.key.split('/');
    const forKey = denies.filter(({ keys }) => keys.some((key) => matchesPattern(key, segments)));
    return { key: permission.key, ...useOf(model, pattern, permission, forKey).terms };
  });
}

function instantOf({ now }: AccessModel) {
  return { from: now, to: now + 1 };
}

function useOf(model: AccessModel, pattern: Pattern, permission: Permission, denies: readonly LoadedRule[]) {
  const { rule, operation } = permission;
  const { quorum, terms, openMs } = model.reachOf(pattern.text, permission, instantOf(model));
  const freezes = model.freezesOn(pattern.text, permission).map(describeFreeze);
  const possible = [...permission.denies.flat(), ...partialDenies(pattern, permission, denies)];
  const conditions = new Set([
    ...(rule.algorithms === undefined ? [] : [`only ${rule.algorithms.join(' or ')}`]),
    ...timesAndLimits(rule, model.now),
    ...terms,
    ...possible.map(({ id }) => `unless ${id} denies it`),
  ]);
  const isRecording = permission.onlyRecords && (rule.dynamic?.observeUntil ?? 0) > model.now;
  const closed = isRecording ? ONLY_RECORDS : CLOSED;
  const stoppedBy = openMs === 0 ? [...freezes, closed] : freezes;
  return { operation, terms: { quorum, conditions: [...conditions], stoppedBy } };
}

/** A deny rule may take single workloads out of a wildcard, which its stand-in does not show. */
function partialDenies(
  pattern: Pattern,
  { operation }: Permission,
  denies: readonly LoadedRule[],
): LoadedRule[] {
  if (pattern.exact) return [];
  return denies
    .filter(({ operations }) => operations.includes(operation))
    .filter(({ workloads }) => workloads.some((other) => patternsOverlap(pattern, other)));
}

function timesAndLimits({ dynamic }: LoadedRule, now: number): string[] {
  if (dynamic === undefined || (dynamic.observeUntil ?? 0) > now) return [];
  const { windows, notBefore = 0, notAfter } = dynamic.schedule;
  const texts = dynamic.limits.map((limit) => `at most ${describeRate(limit)} by ${limit.by}`);
  if (windows.length > 0) texts.push(`during ${windows.map(({ text }) => text).join(' or ')}`);
  if (notBefore > now) texts.push(`from ${new Date(notBefore).toISOString()}`);
  if (notAfter !== undefined) texts.push(`until ${new Date(notAfter).toISOString()}`);
  return texts;
}
