/** Resolves the tenants and owners of a policy's keys and rules. */

import type { PolicySet } from '../decision.ts';
import type { LoadedPolicy } from '../load/load.ts';
import { isIdOf, type Ownership, type Tenant } from '../tenant.ts';

export function ownershipOf(
  { tenants, rules, ruleOwners }: Pick<LoadedPolicy, 'tenants' | 'rules' | 'ruleOwners'>,
  keyTerms: PolicySet['keyTerms'],
): Ownership {
  const byPrefix = new Map(tenants.map((tenant) => [tenant.prefix, tenant]));
  // Runs on every key use.
  function tenantOfKey(key: string): Tenant | undefined {
    if (byPrefix.size === 0) return undefined;
    for (let end = key.indexOf('/'); end >= 0; end = key.indexOf('/', end + 1)) {
      const tenant = byPrefix.get(key.slice(0, end));
      if (tenant !== undefined) return tenant;
    }
    return byPrefix.get(key);
  }
  return {
    tenants,
    tenantOfKey,
    ownerOfKey: (key) => keyTerms(key)?.owner ?? tenantOfKey(key)?.id ?? '',
    rules: () =>
      rules.map(({ id }) => ({
        id,
        owner: ruleOwners.get(id) ?? tenants.find((tenant) => isIdOf(tenant, id))?.id ?? '',
      })),
  };
}
