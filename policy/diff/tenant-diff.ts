/** Decides whether a tenant may read the diff of its own change, which can also name the platform's rules and workloads. */

import type { PolicyText } from '../load/policy-text.ts';
import { isIdOf, type Tenant } from '../tenant.ts';
import type { PolicyDiff } from './diff.ts';
import { foundChanges } from './diff-access.ts';

/** Returns the tenant whose file has every changed item. */
export function changedTenant(after: PolicyText, { parts }: PolicyDiff): Tenant | undefined {
  return after.loaded.tenants.find((one) => parts.every(({ id }) => isIdOf(one, id)));
}

/** True if every item, rule and pattern that the diff names comes from one tenant's file. */
export function isWithinOneTenant(before: PolicyText, after: PolicyText, diff: PolicyDiff): boolean {
  const tenant = changedTenant(after, diff);
  if (tenant === undefined) return false;
  const access = foundChanges(diff);
  const otherIds = (diff.otherGains ?? []).map((item) => item.slice(item.indexOf(' ') + 1));
  const named = [...otherIds, ...access.flatMap(({ rules }) => rules), ...(diff.voids ?? [])];
  if (!named.every((id) => isIdOf(tenant, id))) return false;
  const rules = [...before.loaded.rules, ...after.loaded.rules].filter(({ id }) => isIdOf(tenant, id));
  const entries = [...before.loaded.keys, ...after.loaded.keys].filter(({ id }) => isIdOf(tenant, id));
  const written = [
    ...rules.flatMap(({ workloads, keys }) => [...workloads, ...keys]),
    ...entries.flatMap(({ keys }) => keys),
  ];
  const patterns = access
    .flatMap(({ workloads, keys }) => [workloads, keys])
    .flatMap((text) => text.split(' that are also '));
  return new Set(patterns).isSubsetOf(new Set(written.map(({ text }) => text)));
}
