/** Finds the changes that may grant a power other than one workload's use of a key, such as a wider role. */

import { namesHeirOf } from '../load/lifecycle-guards.ts';
import type { PolicyText } from '../load/policy-text.ts';
import { canonical } from '../names/canonical.ts';
import { matchesPattern, parseKeyPattern } from '../rule/pattern.ts';
import type { WrittenPolicy } from '../schema/schema.ts';
import { isIdOf } from '../tenant.ts';
import type { Direction } from '../terms/direction.ts';
import { type GainSearch, newlyCombinedRules } from './combined-rules.ts';
import { widenings } from './direction.ts';
import { APPROVER, CLOCK, GOVERNANCE, GROUP, KEY, LIFECYCLE, ROLE, TENANT, WEIGHTS } from './directions.ts';
import { freedRawDecryption } from './freed-raw-decryption.ts';
import { keyEntryPairs, settingsOf } from './key-entries.ts';
import { writtenPolicy } from './wider-terms.ts';

/** Names the items that may grant more, such as `role auditors` or `governance`. Both policies must be valid. */
export function otherGains(before: PolicyText, after: PolicyText): GainSearch {
  const old = writtenPolicy(before);
  const next = writtenPolicy(after);
  const named = (part: string, ids: readonly string[]) => [...new Set(ids)].map((id) => `${part} ${id}`);
  // The groups of a rule's quorum count among that rule's terms.
  const groups = [...governingGroups(before).intersection(governingGroups(after))];
  const voters = new Set(groups.flatMap((group) => after.loaded.groups.get(group) ?? []));
  const widerGroups = groups.filter((id) => isWider(GROUP, old.groups?.[id], next.groups?.[id]));
  const widerVoters = widerItems(APPROVER, old.approvers, next.approvers).filter((id) => voters.has(id));
  const combined = newlyCombinedRules(before, after);
  const bySection: Record<keyof WrittenPolicy, readonly string[]> = {
    version: [],
    roles: named('role', widerItems(ROLE, old.roles, next.roles)),
    tenants: named('tenant', widerItems(TENANT, old.tenants, next.tenants)),
    approvers: named('approver', widerVoters),
    groups: named('group', widerGroups),
    governance: isWider(GOVERNANCE, old.governance, next.governance) ? ['governance'] : [],
    lifecycle: named('lifecycle', widerLifecycleRules(old, next)),
    keys: named('key', widerKeyEntries(before, after)),
    clock: isWider(CLOCK, old.clock, next.clock) ? ['clock'] : [],
    weights: isWider(WEIGHTS, old.weights, next.weights) ? ['weights'] : [],
    rules: named('rule', [...combined.found, ...freedRawDecryption(before, after).map(({ was }) => was.id)]),
    // These take effect only through the rules and key entries that refer to them.
    calendars: [],
    limits: [],
    certificateProfiles: [],
  };
  return { found: Object.values(bySection).flat(), isCut: combined.isCut };
}

/** Returns the dotted paths of one key's settings that are weaker in `after`, whichever entries match it. */
export function widerKeySettings(before: PolicyText, after: PolicyText, key: string): string[] {
  const segments = key.split('/');
  const [old, next] = [before, after].map((text) => {
    const entry = text.loaded.keys.find(({ keys }) => keys.some((one) => matchesPattern(one, segments)));
    return (
      entry &&
      settingsOf(
        entry,
        writtenPolicy(text).keys?.find(({ id }) => id === entry.id),
      )
    );
  });
  return widenings(KEY, old, next);
}

function isWider<T>(...comparison: Parameters<typeof widenings<T>>): boolean {
  return widenings(...comparison).length > 0;
}

function byId<T extends { readonly id: string }>(items: readonly T[] = []): Map<string, T> {
  return new Map(items.map((item) => [item.id, item]));
}

function widerItems<T extends { id: string }>(
  direction: Direction<T>,
  before: readonly T[] | undefined,
  after: readonly T[] | undefined,
): string[] {
  const old = byId(before);
  const next = byId(after);
  return [...new Set([...old.keys(), ...next.keys()])].filter((id) =>
    isWider(direction, old.get(id), next.get(id)),
  );
}

function governingGroups({ loaded: { governance, lifecycle } }: PolicyText): Set<string> {
  return new Set([...(governance?.groups ?? []), ...lifecycle.flatMap(({ quorum }) => quorum.groups)]);
}

/** Returns the ids of the lifecycle rules by whose change a method may need fewer or other votes. */
export function widerLifecycleRules(before: WrittenPolicy, after: WrittenPolicy): string[] {
  return [
    ...widerItems(LIFECYCLE, before.lifecycle, after.lifecycle),
    ...overridingLifecycleRules(before, after),
  ];
}

/** A named rule replaces an inherited one, and an inherited rule of the platform replaces a tenant's. */
function overridingLifecycleRules(before: WrittenPolicy, after: WrittenPolicy): string[] {
  const isOfTenant = (rule: string) => after.tenants?.some((tenant) => isIdOf(tenant, rule));
  const coverageIn = ({ lifecycle = [] }: WrittenPolicy) =>
    lifecycle.map(({ id, methods, keys }) => ({ id, methods, keys: keys?.map(parseKeyPattern) }));
  const oldRules = coverageIn(before);
  const previous = byId(oldRules);
  const overriding = coverageIn(after).filter((rule) => {
    const was = previous.get(rule.id);
    if (canonical([was?.methods, was?.keys]) === canonical([rule.methods, rule.keys])) return false;
    const others = oldRules.filter((old) => old !== was);
    return others.some((old) => namesHeirOf(rule, old) || (isOfTenant(old.id) && namesHeirOf(old, rule)));
  });
  return overriding.map(({ id }) => id);
}

function widerKeyEntries(before: PolicyText, after: PolicyText): string[] {
  return keyEntryPairs(before, after)
    .filter(({ old, next }) => isWider(KEY, old?.settings, next?.settings))
    .flatMap(({ old, next }) => (old ?? next)?.id ?? []);
}
