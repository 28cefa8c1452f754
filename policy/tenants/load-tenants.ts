/** Loads the `tenants` section, and checks that tenants' prefixes and identities cannot conflict. */

import { isKeyName, isReservedKeyName } from '../names/key-name.ts';
import { loadPatterns } from '../rule/load-patterns.ts';
import { type Pattern, parseSpiffeIdPattern, patternsOverlap } from '../rule/pattern.ts';
import type { TenantDocument } from '../schema/tenant-schema.ts';
import type { Report } from '../source/report.ts';
import { quoteSource } from '../source/source-issue.ts';
import { isWithin, type Tenant } from '../tenant.ts';

export function loadTenants(documents: readonly TenantDocument[], report: Report): Tenant[] {
  const tenants = documents.map(({ id, prefix = id, limits, ...named }, i): Tenant => {
    const patterns = (field: 'owners' | 'workloads' | 'approvers'): string[] =>
      loadPatterns(named[field] ?? [], parseSpiffeIdPattern, ['tenants', i, field], report).map(
        ({ text }) => text,
      );
    if (!isKeyName(prefix) || isReservedKeyName(prefix))
      report.refuse(
        ['tenants', i, 'prefix'],
        `${quoteSource(prefix)} cannot be the prefix of a tenant`,
        'a key name outside `lastmile/`, without wildcards or a trailing slash',
      );
    const [owners, workloads, approvers] = [patterns('owners'), patterns('workloads'), patterns('approvers')];
    return { id, prefix, owners, workloads, approvers, limits };
  });
  for (const [i, { id, prefix }] of tenants.entries()) {
    for (const other of tenants.slice(0, i)) {
      if (other.id === id) report.refuse(['tenants', i, 'id'], `the id \`${id}\` is already used`);
      else if (isWithin(prefix, other.prefix) || isWithin(other.prefix, prefix))
        report.refuse(['tenants', i, 'prefix'], `\`${id}\` and \`${other.id}\` would own the same keys`);
    }
  }
  return tenants;
}

export function identitiesOf(
  tenant: Tenant,
): Record<'owners' | 'workloads' | 'approvers', readonly Pattern[]> {
  return {
    owners: tenant.owners.map(parseSpiffeIdPattern),
    workloads: tenant.workloads.map(parseSpiffeIdPattern),
    approvers: tenant.approvers.map(parseSpiffeIdPattern),
  };
}

/** The identities that the platform's part names. */
interface PlatformIdentities {
  /** Role members and administrators. */
  readonly operators: readonly Pattern[];
  /** The workloads of the platform's allow rules. */
  readonly workloads: readonly Pattern[];
}

export function checkIdentities(
  declared: readonly Tenant[],
  platform: PlatformIdentities,
  report: Report,
): void {
  const tenants = declared.map(identitiesOf);
  const operators = [...platform.operators, ...tenants.flatMap(({ owners }) => owners)];
  for (const [i, tenant] of tenants.entries()) {
    const others = tenants.filter((other) => other !== tenant);
    const requireDisjoint = (
      field: 'owners' | 'workloads' | 'approvers',
      from: readonly Pattern[],
      why: string,
    ): void => {
      for (const [j, own] of tenant[field].entries()) {
        const hit = from.find((pattern) => patternsOverlap(own, pattern));
        if (hit !== undefined)
          report.refuse(
            ['tenants', i, field, j],
            `${quoteSource(own.text)} also matches ${quoteSource(hit.text)}: ${why}`,
          );
      }
    };
    requireDisjoint(
      'owners',
      [...platform.operators, ...others.flatMap(({ owners }) => owners)],
      'an owner cannot hold a role or own another tenant',
    );
    requireDisjoint('workloads', operators, 'no identity may both use keys and operate or audit');
    // Approvers cannot obtain credentials by attestation, and an approver's SPIFFE ID identifies one person across all
    // tenants.
    requireDisjoint(
      'approvers',
      [...platform.workloads, ...others.flatMap(({ workloads, approvers }) => [...workloads, ...approvers])],
      "the tenant could enrol another team's workload or approver",
    );
  }
}
