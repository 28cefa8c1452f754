/**
 * Flattens the inputs of the access model into facts, and compares two sets of them. Applying the differences to the
 * first set gives the second.
 */

import { isMap, type PolicyDocument } from '../load/policy-text.ts';
import { canonical } from '../names/canonical.ts';
import type { Freeze } from '../review/frozen.ts';
import { NONE } from '../schema/quorum-schema.ts';
import type { WrittenPolicy } from '../schema/schema.ts';

export type FactKind =
  | 'administrator'
  | 'role'
  | 'role-member'
  | 'tenant'
  | 'tenant-owner'
  | 'approver'
  | 'group-member'
  | 'governance'
  | 'lifecycle'
  | 'rule'
  | 'setting'
  | 'freeze';

/** `kind`, `name` and `who` identify a fact. */
export interface AccessFact {
  readonly kind: FactKind;
  /** The id of a policy's item, the path of a setting, or the kind of a freeze. Otherwise empty. */
  readonly name: string;
  /** The administrator, member or owner, or the subject of a freeze. Otherwise empty. */
  readonly who: string;
  /** An item's other fields as written, with sorted lists and without its labels. */
  readonly terms?: PolicyDocument | undefined;
}

/** Has the new `terms`, or the last ones of a removed fact. */
export interface FactDifference extends AccessFact {
  readonly change: 'added' | 'removed' | 'changed';
  /** The earlier `terms` of a changed fact. */
  readonly before?: PolicyDocument | undefined;
}

type Sections = { readonly [Name in keyof WrittenPolicy]-?: (policy: WrittenPolicy) => AccessFact[] };

/** These allow and forbid nothing. */
const LABELS = ['id', 'description', 'owner'];

/** A new section of the policy does not compile without an entry. */
const SECTIONS: Sections = {
  version: () => [],
  roles: ({ roles = [] }) =>
    roles.flatMap(({ id, members, allow }) => [
      item('role', id, allow),
      ...holders('role-member', id, members),
    ]),
  tenants: ({ tenants = [] }) =>
    tenants.flatMap(({ owners, ...tenant }) => [
      item('tenant', tenant.id, tenant),
      ...holders('tenant-owner', tenant.id, owners),
    ]),
  approvers: ({ approvers = [] }) =>
    approvers.map((approver) => item('approver', approver.id, withoutNone(approver))),
  groups: ({ groups = {} }) =>
    Object.entries(groups).flatMap(([name, members]) => holders('group-member', name, members)),
  governance: ({ governance }) => (governance === undefined ? [] : [item('governance', '', governance)]),
  lifecycle: ({ lifecycle = [] }) => lifecycle.map((rule) => item('lifecycle', rule.id, rule)),
  rules: ({ rules = [] }) => rules.map((rule) => item('rule', rule.id, { effect: 'allow', ...rule })),
  keys: ({ keys = [] }) => keys.map((entry) => item('setting', `keys.${entry.id}`, entry)),
  certificateProfiles: ({ certificateProfiles = [] }) =>
    certificateProfiles.map((profile) => item('setting', `certificateProfiles.${profile.id}`, profile)),
  limits: ({ limits = {} }) =>
    Object.entries(limits).map(([name, limit]) => item('setting', `limits.${name}`, limit)),
  calendars: ({ calendars = {} }) =>
    Object.entries(calendars).map(([name, dates]) => item('setting', `calendars.${name}`, { dates })),
  clock: ({ clock }) => (clock === undefined ? [] : [item('setting', 'clock', clock)]),
  weights: ({ weights = [] }) => (weights.length === 0 ? [] : [item('setting', 'weights', { weights })]),
};

export function policyFacts(policy: WrittenPolicy): AccessFact[] {
  return Object.values(SECTIONS).flatMap((factsOf) => factsOf(policy));
}

export function administratorFacts(administrators: readonly string[]): AccessFact[] {
  return holders('administrator', '', administrators);
}

export function freezeFacts(freezes: Iterable<Freeze>): AccessFact[] {
  return [...freezes].map(({ kind, subject }) => ({ kind: 'freeze', name: kind, who: subject }));
}

/** Returns the added and changed facts in the order of `after`, and then the removed ones. */
export function factDifferences(
  before: readonly AccessFact[],
  after: readonly AccessFact[],
): FactDifference[] {
  const remaining = new Map(before.map((fact) => [identityOf(fact), fact]));
  const differences: FactDifference[] = [];
  for (const fact of after) {
    const old = remaining.get(identityOf(fact));
    remaining.delete(identityOf(fact));
    if (old === undefined) differences.push({ change: 'added', ...fact });
    else if (canonical(old.terms) !== canonical(fact.terms)) {
      differences.push({ change: 'changed', ...fact, before: old.terms });
    }
  }
  for (const fact of remaining.values()) differences.push({ change: 'removed', ...fact });
  return differences;
}

/** Returns the names of the terms that differ in a changed fact. */
export function changedTerms({ before = {}, terms = {} }: FactDifference): string[] {
  const names = new Set([...Object.keys(before), ...Object.keys(terms)]);
  return [...names].filter((name) => canonical(before[name]) !== canonical(terms[name]));
}

function identityOf({ kind, name, who }: AccessFact): string {
  return JSON.stringify([kind, name, who]);
}

function item(kind: FactKind, name: string, written: object): AccessFact {
  const fields = Object.entries(written).filter(([field]) => !LABELS.includes(field));
  return { kind, name, who: '', terms: normalisedFields(fields) };
}

function holders(kind: FactKind, name: string, members: readonly string[]): AccessFact[] {
  return [...new Set(members)].map((who) => ({ kind, name, who }));
}

/** The order of a list has no meaning, and a quorum's `of` may be one group or a list. */
function normalisedFields(fields: readonly (readonly [string, unknown])[]): PolicyDocument {
  return Object.fromEntries(
    fields.map(([name, value]) => [name, normalised(name === 'of' ? [value].flat() : value)]),
  );
}

function normalised(value: unknown): unknown {
  if (isMap(value)) return normalisedFields(Object.entries(value));
  if (!Array.isArray(value)) return value;
  const byText = new Map(value.map(normalised).map((one) => [canonical(one), one]));
  return [...byText.keys()].sort().map((text) => byText.get(text));
}

/** `spiffeId: none` links no identity, so adding it changes no fact. */
function withoutNone<Approver extends { readonly spiffeId?: string | undefined }>(approver: Approver) {
  const { spiffeId, ...rest } = approver;
  return spiffeId === NONE ? rest : approver;
}
