/** Writes the generator's rules as a policy file. */

import { generateKeyPairSync } from 'node:crypto';
import { stringify } from 'yaml';
import { idOf, TENANT_MARKER } from '../deployment/policy.ts';
import { type Condition, GROUPS, type Limit, type Quorum, type Rule, TENANT, type Window } from './rules.ts';

export const OWNER = 'tess';
export const APPROVER_KEYS = Object.fromEntries(
  Object.values(GROUPS)
    .flat()
    .map((approver) => [approver, generateKeyPairSync('ed25519')]),
);

/** The name of a client profile cannot have a dot. */
export const personOf = (approver: string): string => approver.replace('.', '-');

const WEEKDAYS = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun'];
const TYPED_SIGNING = ['sign-jwt', 'sign-certificate', 'sign-ssh-certificate', 'sign-dsse'];

const unlessEmpty = (list: unknown[]) => (list.length === 0 ? undefined : list);
const instant = (time?: number) => time && new Date(time).toISOString();
const clockTime = (hour: number) => `${String(hour).padStart(2, '0')}:00`;

function cel(condition: Condition): string {
  if ('not' in condition) return `!(${cel(condition.not)})`;
  if ('all' in condition) return `(${condition.all.map(cel).join(' && ')})`;
  if ('any' in condition) return `(${condition.any.map(cel).join(' || ')})`;
  const { field, operator, value } = condition;
  const literal = JSON.stringify(value);
  return operator === 'startsWith' ? `${field}.startsWith(${literal})` : `${field} ${operator} ${literal}`;
}

function limitEntry({ max, per, zone, by, epoch }: Limit) {
  return { max, per, zone, by, epoch };
}

function windowEntry({ days, from, to, zone }: Window) {
  return { days: days.map((day) => WEEKDAYS[day]).join('-'), from: clockTime(from), to: clockTime(to), zone };
}

function quorumEntry({ branches, waitMs, isBlind, isForEmergencies }: Quorum) {
  const any = branches.map((branch) => {
    const all = Object.entries(branch).map(([of, approvals]) => ({ approvals, of }));
    return all.length === 1 ? all[0] : { all };
  });
  const seats = any.length === 1 ? any[0] : { any };
  return {
    ...seats,
    within: '10m',
    wait: waitMs && `${waitMs}ms`,
    blind: isBlind,
    emergency: isForEmergencies,
  };
}

export function ruleEntry(rule: Rule): object {
  return {
    id: rule.id,
    effect: rule.effect === 'deny' ? 'deny' : undefined,
    workloads: rule.workloads,
    keys: rule.keys,
    operations: rule.operations,
    'except-operations': rule.exceptsTypedSigning && TYPED_SIGNING,
    when: rule.when && cel(rule.when),
    jwt: rule.audiences && { audiences: rule.audiences },
    'not-before': instant(rule.notBefore),
    'not-after': instant(rule.notAfter),
    windows: rule.window && [windowEntry(rule.window)],
    quorum: rule.quorum && quorumEntry(rule.quorum),
    limits: unlessEmpty(rule.limits.map((limit) => limit.name ?? limitEntry(limit))),
    guards: unlessEmpty(rule.guards.map(({ kind, spelling }) => ({ [kind]: spelling }))),
    alternatives: unlessEmpty(rule.alternatives),
    mode: rule.dryRunUntil && 'observe',
    until: instant(rule.dryRunUntil),
    emergency: rule.isEmergency,
    'except-emergency': rule.exceptsEmergency,
  };
}

export function namedLimits(rules: readonly Rule[]): object {
  const named = rules.flatMap(({ limits }) => limits).filter(({ name }) => name !== undefined);
  return Object.fromEntries(named.map((limit) => [limit.name, limitEntry(limit)]));
}

function fileText(allRules: readonly Rule[], isTenants: boolean, more: object): string {
  const rules = allRules.filter((rule) => rule.isTenants === isTenants);
  const groups = Object.entries(GROUPS).filter(([name]) => name.startsWith(TENANT) === isTenants);
  const approvers = groups
    .flatMap(([, members]) => members)
    .map((id) => {
      const publicKey = JSON.stringify(APPROVER_KEYS[id].publicKey.export({ format: 'jwk' }));
      return { id, spiffeId: idOf(personOf(id)), keys: [{ method: 'jws', publicKey }] };
    });
  const people = { groups: Object.fromEntries(groups), approvers };
  const file = { version: 1, ...people, ...more, limits: namedLimits(rules), rules: rules.map(ruleEntry) };
  return stringify(file, { aliasDuplicateObjects: false });
}

export function policyFiles(rules: readonly Rule[]): { platform: string; tenant: string; whole: string } {
  const approvers = GROUPS['shop.team'].map(personOf).map(idOf);
  const tenants = [{ id: TENANT, owners: [idOf(OWNER)], workloads: [idOf('ns/**')], approvers }];
  const platform = fileText(rules, false, { tenants });
  const tenant = fileText(rules, true, {});
  return { platform, tenant, whole: `${platform}${TENANT_MARKER}${tenant}` };
}
