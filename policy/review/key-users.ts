/** Lists the workloads and wildcards that allow rules give access now, with their conditions. */

import type { Limit } from '../decision.ts';
import type { LoadedRule } from '../load/load-rule.ts';
import { TYPED_OPERATIONS } from '../operations.ts';
import { describeRate } from '../rule/describe-limit.ts';
import { matchesPattern, type Pattern, patternsOverlap } from '../rule/pattern.ts';
import { isOpenAtInstant } from '../rule/windows.ts';
import { deniesByRequest } from '../terms/rule-terms.ts';
import { type AccessModel, describeFreeze, type Identity } from './access-model.ts';
import { limitStops, type UsedUpLimit } from './limit-stops.ts';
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
const HELD = 'the key is held since a restore';
const ONLY_RECORDS = 'a dry run beside an enforced rule only records';

/** @param usedUp the key's counters that refuse requests now */
export function usersOfKey(model: AccessModel, key: string, usedUp: readonly UsedUpLimit[] = []): KeyUser[] {
  const current = model.rulesFor(key).filter((rule) => !model.hasExpired(rule));
  const { allow = [], deny = [] } = Object.groupBy(current, ({ effect }) => effect);
  return allow.flatMap((rule) =>
    rule.workloads.flatMap((pattern) => {
      const uses = model
        .permittedTo(pattern, rule, key)
        .map((one) => useOf(model, pattern, one, deny, usedUp));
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

function useOf(
  model: AccessModel,
  pattern: Pattern,
  permission: Permission,
  denies: readonly LoadedRule[],
  usedUp: readonly UsedUpLimit[] = [],
) {
  const { rule, operation } = permission;
  const { quorum, terms, openMs } = model.reachOf(pattern.text, permission, instantOf(model));
  const freezes = model.freezesOn(pattern.text, permission).map(describeFreeze);
  const possible = [...permission.denies.flat(), ...partialDenies(pattern, permission, denies)];
  const holders = permission.holders.filter((holder) => coversAll(holder, permission, model.now));
  const enforced = [rule, ...holders].filter(({ dynamic }) => (dynamic?.observeUntil ?? 0) <= model.now);
  const limits = enforced.map((one) => limitStops(usedUp, one, pattern));
  const conditions = new Set([
    ...(rule.algorithms === undefined ? [] : [`only ${rule.algorithms.join(' or ')}`]),
    ...timesAndLimits(rule, model.now),
    ...terms,
    ...possible.map(({ id }) => `unless ${id} denies it`),
    ...limits
      .flatMap(({ some }) => some)
      .map(({ limit }) => `the limit ${limit} is used up for some callers`),
  ]);
  const stops = new Set([
    ...freezes,
    ...(isHeld(model, permission) ? [HELD] : []),
    ...(openMs === 0 ? [whyClosed(permission, model.now)] : []),
    ...holders.flatMap((holder) => holderStops(model, holder)),
    ...limits.flatMap(({ all }) => all).map(({ limit }) => `the limit ${limit} is used up`),
  ]);
  const [ofHolder = ''] = holders.flatMap((holder) => approvalOfRule(model, holder)?.quorum ?? []);
  return {
    operation,
    terms: { quorum: quorum || ofHolder, conditions: [...conditions], stoppedBy: [...stops] },
  };
}

function isHeld({ permissions }: AccessModel, { key, operation }: Permission): boolean {
  return permissions.abilitiesOf(key).some((one) => one.operation === operation && one.held);
}

function whyClosed({ rule, denies, onlyRecords }: Permission, now: number): string {
  if (onlyRecords && (rule.dynamic?.observeUntil ?? 0) > now) return ONLY_RECORDS;
  const deny = denies
    .flat()
    .find(({ dynamic }) => dynamic && !deniesByRequest(dynamic) && isOpenAtInstant(dynamic.schedule, now));
  return deny === undefined ? CLOSED : `${deny.id} denies it at this time`;
}

/** True if the holder's terms apply to every request under the permission, whatever its content. */
function coversAll({ algorithms, dynamic }: LoadedRule, { operation }: Permission, now: number): boolean {
  if (dynamic === undefined || algorithms !== undefined) return false;
  if (dynamic.when !== undefined || dynamic.identity?.subjects !== undefined) return false;
  if (TYPED_OPERATIONS.some((typed) => typed === operation)) return false;
  return isOpenAtInstant({ ...dynamic.schedule, windows: [] }, now);
}

function holderStops(model: AccessModel, holder: LoadedRule): string[] {
  const { id, dynamic } = holder;
  const stops: string[] = [];
  if (dynamic && !isOpenAtInstant(dynamic.schedule, model.now)) {
    stops.push(`${id} applies too, and is ${CLOSED}`);
  }
  if (approvalOfRule(model, holder)?.canBeMet === false) stops.push(`the quorum of ${id} cannot be met`);
  return stops;
}

function approvalOfRule(model: AccessModel, { id, dynamic }: LoadedRule) {
  return dynamic?.quorum && model.approvalOf(id, dynamic.quorum);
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

function limitText(limit: Limit): string {
  const rate = `at most ${describeRate(limit)} by ${limit.by}`;
  return limit.name === undefined ? rate : `${rate}, named ${limit.name}`;
}

export function timesAndLimits({ dynamic }: LoadedRule, now: number): string[] {
  if (dynamic === undefined || (dynamic.observeUntil ?? 0) > now) return [];
  const { windows, notBefore = 0, notAfter } = dynamic.schedule;
  const texts = dynamic.limits.map(limitText);
  if (windows.length > 0) texts.push(`during ${windows.map(({ text }) => text).join(' or ')}`);
  if (notBefore > now) texts.push(`from ${new Date(notBefore).toISOString()}`);
  if (notAfter !== undefined) texts.push(`until ${new Date(notAfter).toISOString()}`);
  return texts;
}
