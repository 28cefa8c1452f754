/** The edits that an operator offers. None knows whether the broker should accept it. */

import type { Generator } from './generator.ts';
import type { Limit, Rule } from './rules.ts';

/**
 * Changes `rules` in place. `rule` is one of their allow rules, and `earlier` has the accepted policies.
 * An edit that does not apply changes nothing.
 */
type Edit = (draw: Generator, rules: Rule[], rule: Rule, earlier: readonly Rule[][]) => void;

const RESPELLINGS = { UTC: 'Etc/UTC', 'Etc/UTC': 'UTC', '1h': '60m', '60m': '1h', '1d': '24h', '24h': '1d' };

function scopeOf({ isTenants, workloads, keys, operations }: Rule): Partial<Rule> {
  return { isTenants, workloads, keys, operations };
}

function hasTerms({ quorum, window, limits, guards }: Rule): boolean {
  return quorum !== undefined || window !== undefined || limits.length + guards.length > 0;
}

function widen(draw: Generator, rule: Rule): Rule {
  if (draw.chance(0.6)) rule.workloads = [draw.everyWorkload];
  else rule.keys = [rule.isTenants ? 'shop/**' : '**'];
  return rule;
}

/** Returns a rule with the patterns of `rule`, or wider ones, and up to one term of its own. */
function rival(draw: Generator, rule: Rule): Rule {
  const added = draw.addTerms(draw.plainRule(scopeOf(rule)), draw.pick([0, 1]));
  return draw.chance(0.3) ? widen(draw, added) : added;
}

function declare(stricter: Rule, other: Rule): void {
  const canName = !stricter.isTenants || other.isTenants;
  if (hasTerms(stricter) && canName && !stricter.alternatives.includes(other.id))
    stricter.alternatives.push(other.id);
}

function renameRules(rules: Rule[], newIds: Record<string, string>): void {
  for (const rule of rules) {
    rule.id = newIds[rule.id] ?? rule.id;
    rule.alternatives = rule.alternatives.map((id) => newIds[id] ?? id);
  }
}

/** Changes one of the policy's limits, in every rule that lists it. */
function changeLimit(draw: Generator, rules: Rule[], change: (limit: Limit, owner: Rule) => object): void {
  const owner = draw.pick(rules.filter(({ limits }) => limits.length > 0));
  if (owner === undefined) return;
  const limit = draw.pick(owner.limits);
  const changed = change(limit, owner);
  for (const copy of rules.flatMap(({ limits }) => limits)) {
    if (copy.identity === limit.identity) Object.assign(copy, changed);
  }
}

/** Returns a rule that can be a dry run beside `rule`. */
function dryRun(draw: Generator, rule: Rule): Rule {
  const { workload, key, operation } = draw.target(rule);
  const isTenants = key.startsWith('shop/') && draw.chance(0.4);
  const added = draw.plainRule({ isTenants, workloads: [workload], keys: [key], operations: [operation] });
  if (draw.chance(0.5)) added.limits = [draw.limit(added)];
  return { ...draw.narrow(added), dryRunUntil: draw.laterHour() };
}

export function addRule(draw: Generator, rules: Rule[]): void {
  rules.push(draw.addTerms(draw.narrow(draw.plainRule()), draw.pick([1, 1, 2, 3])));
}

export const EDITS: Readonly<Record<string, Edit>> = {
  'add a rule': addRule,

  'add a wider rule': (draw, rules, rule) => rules.push(widen(draw, draw.plainRule(scopeOf(rule)))),

  'add an overlapping rule': (draw, rules, rule) => rules.push(draw.narrow(rival(draw, rule))),

  /** Copies the terms, and then perhaps changes one. Only a named limit keeps its counter. */
  'add a similar rule'(draw, rules, rule) {
    const copy = { ...structuredClone(rule), id: draw.name(rule.isTenants, 'rule') };
    for (const term of [...copy.limits, ...copy.guards])
      if (term.name === undefined) term.identity = draw.serial();
    if (copy.quorum !== undefined && draw.chance(0.4)) copy.quorum = draw.quorum(copy);
    if (copy.window !== undefined && draw.chance(0.4)) copy.window = draw.window();
    rules.push(widen(draw, copy));
  },

  /** The new rule takes the rest, or by mistake a little more. */
  'split by a condition'(draw, rules, rule) {
    rule.when ??= draw.condition(rule);
    const excluded = draw.chance(0.7) ? rule.when : { all: [rule.when, draw.condition(rule, 1)] };
    rules.push({ ...rival(draw, rule), when: { not: structuredClone(excluded) } });
  },

  /** The successor starts when the rule expires, or by mistake at another time. */
  'hand over at a date'(draw, rules, rule) {
    rule.notAfter ??= draw.laterHour();
    rules.push({ ...rival(draw, rule), notBefore: draw.chance(0.7) ? rule.notAfter : draw.laterHour() });
  },

  'declare an alternative'(draw, rules, rule) {
    const added = rival(draw, rule);
    declare(rule, added);
    if (draw.chance(0.8)) declare(added, rule);
    rules.push(added);
  },

  'withdraw an alternative': (draw, rules) =>
    draw.pick(rules.filter(({ alternatives }) => alternatives.length > 0))?.alternatives.pop(),

  "add a tenant's rule"(draw, rules, rule) {
    const { workloads, operations } = rule;
    const added = draw.plainRule({ isTenants: true, workloads, keys: ['shop/*'], operations });
    draw.addTerms(added, draw.pick([0, 0, 1]));
    if (draw.chance(0.3)) added.isEmergency = true;
    if (draw.chance(0.4)) declare(rule, added);
    rules.push(added);
  },

  'add an emergency rule'(draw, rules, rule) {
    const added = rival(draw, rule);
    if (draw.chance(0.8)) added.isEmergency = true;
    else added.quorum = { ...draw.quorum(added), isForEmergencies: true };
    rules.push(added);
  },

  'add a dry run': (draw, rules, rule) =>
    rules.push(dryRun(draw, draw.chance(0.7) ? rule : draw.plainRule())),

  'add a deny rule'(draw, rules, rule) {
    const operations = draw.pick([['all'], ['all'], ['sign-jwt'], ['sign']]);
    const added = draw.plainRule({ ...scopeOf(rule), effect: 'deny', operations });
    if (draw.chance(0.5)) added.when = draw.condition(added);
    else added.window = draw.window();
    if (operations.includes('sign') && draw.chance(0.6)) added.exceptsTypedSigning = true;
    if (draw.chance(0.4)) added.exceptsEmergency = true;
    rules.push(added);
  },

  'add a term': (draw, _rules, rule) => draw.addTerms(rule, 1),

  'widen a rule'(draw, _rules, rule) {
    if (rule.when !== undefined && draw.chance(0.5)) delete rule.when;
    else widen(draw, rule);
  },

  'remove a rule'(draw, rules) {
    const removed = draw.pick(rules);
    rules.splice(rules.indexOf(removed), 1);
    for (const rule of rules) rule.alternatives = rule.alternatives.filter((id) => id !== removed.id);
  },

  reorder(_draw, rules) {
    for (const { limits } of rules.reverse()) limits.reverse();
  },

  rename(draw, rules, rule) {
    renameRules(rules, { [rule.id]: draw.name(rule.isTenants, 'rule') });
    if (draw.chance(0.3)) widen(draw, rule);
  },

  'swap two ids'(draw, rules, rule) {
    const other = draw.pick(rules.filter((one) => one !== rule && one.isTenants === rule.isTenants));
    if (other !== undefined) renameRules(rules, { [rule.id]: other.id, [other.id]: rule.id });
  },

  respell(draw, rules) {
    for (const term of rules.flatMap(({ limits, window }) => [...limits, window ?? {}])) {
      if (term.per in RESPELLINGS) term.per = RESPELLINGS[term.per];
      if (term.zone in RESPELLINGS) term.zone = RESPELLINGS[term.zone];
    }
    for (const guard of rules.flatMap(({ guards }) => guards))
      guard.spelling = draw.pick([`request.jwt["${guard.claim}"]`, `(request.jwt.${guard.claim})`]);
  },

  'name a limit': (draw, rules) =>
    changeLimit(draw, rules, (_limit, { isTenants }) => ({ name: draw.name(isTenants, 'limit') })),

  'change a period': (draw, rules) => changeLimit(draw, rules, () => draw.period()),

  'start afresh': (draw, rules) =>
    changeLimit(draw, rules, ({ epoch = 1 }) => ({
      ...draw.period(),
      identity: draw.serial(),
      epoch: epoch + 1,
    })),

  'roll back': (draw, rules, _rule, earlier) =>
    rules.splice(0, rules.length, ...structuredClone(draw.pick(earlier))),

  'change a maximum': (draw, rules) =>
    changeLimit(draw, rules, ({ max }) => ({ max: Math.max(1, max + draw.pick([-1, 2])) })),
};
