/** Says what a rollback does to overlapping rules of a tenant and the platform. */

import { overlappingRules } from '../../../policy/decide/tenant-overlaps.ts';
import type { StoredData } from './row.ts';

export async function voidedTenantTerms({
  activePolicy,
}: Pick<StoredData, 'activePolicy'>): Promise<string[]> {
  const policy = await activePolicy();
  const [first, ...more] = policy === undefined ? [] : overlappingRules(policy);
  if (first === undefined) return [];
  const others = more.length === 0 ? '' : ` and ${more.length} more`;
  return [
    `serves a request under either a tenant's rule or the platform's, and not the terms of both: separate the rule ${first}${others} from the platform's rules`,
  ];
}
