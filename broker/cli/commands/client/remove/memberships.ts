/** Finds the places where a policy lists a person, and removes them from its text. */

import type { WrittenPolicy } from '../../../../../policy/schema/schema.ts';
import { removeYamlValues, type YamlPath } from '../../../../../policy/source/edit.ts';
import { parseYamlSource } from '../../../../../policy/source/source.ts';
import { MAX_TENANT_BYTES, splitPolicy, type TenantFile } from '../../../../../policy/tenants/parts.ts';
import { type Instance, type PolicyChange, planPolicy } from '../../workload/instance.ts';
import type { DepartingPerson } from './departing-person.ts';

export interface Membership {
  readonly kind: 'role' | 'group' | 'approver' | 'tenant-owners' | 'tenant-approvers';
  /** The ID of the role, group, approver or tenant. */
  readonly id: string;
  /** True if the person was the only member. A policy has no empty role or group, so it goes too. */
  readonly isDeleted: boolean;
  /** The tenant whose file has it. Undefined in the platform's part. */
  readonly tenant: string | undefined;
  readonly paths: readonly YamlPath[];
}

type Part = Partial<WrittenPolicy>;

/** Leaves out a tenant's last owners, because a tenant must have one. */
export function membershipsOf(instance: Instance, person: DepartingPerson): Membership[] {
  const inTenants = splitPolicy(instance.policy).files.flatMap(({ tenant, bytes }) =>
    membershipsIn(tenantPart(bytes), person, tenant),
  );
  return [...membershipsIn(instance.platform, person, undefined), ...inTenants];
}

/** The policy is valid, so only an empty file fails to parse. */
function tenantPart(bytes: Uint8Array): Part {
  const parsed = parseYamlSource(bytes, { maxBytes: MAX_TENANT_BYTES });
  return parsed.ok ? ((parsed.source.value ?? {}) as Part) : {};
}

function membershipsIn(part: Part, person: DepartingPerson, tenant: string | undefined): Membership[] {
  const { roles = [], groups = {}, approvers = [], tenants = [] } = part;
  const { approverIds, spiffeIds } = person;
  const found: Membership[] = [];
  /** @param whole what to remove if the list would be empty */
  function check(
    [kind, id]: readonly [Membership['kind'], string],
    list: readonly string[],
    at: YamlPath,
    whole: YamlPath | undefined,
  ): void {
    const names = kind === 'group' ? approverIds : spiffeIds;
    const paths = list.flatMap((name, i) => (names.includes(name) ? [[...at, i]] : []));
    if (paths.length === 0) return;
    if (paths.length < list.length) found.push({ kind, id, isDeleted: false, tenant, paths });
    else if (whole !== undefined) found.push({ kind, id, isDeleted: true, tenant, paths: [whole] });
  }

  for (const [i, { id, members }] of roles.entries()) {
    check(['role', id], members, ['roles', i, 'members'], ['roles', i]);
  }
  for (const [id, members] of Object.entries(groups)) {
    check(['group', id], members, ['groups', id], ['groups', id]);
  }
  for (const [i, { id }] of approvers.entries()) {
    if (!approverIds.includes(id)) continue;
    found.push({ kind: 'approver', id, isDeleted: false, tenant, paths: [['approvers', i]] });
  }
  for (const [i, { id, owners, approvers: enrollable = [] }] of tenants.entries()) {
    check(['tenant-owners', id], owners, ['tenants', i, 'owners'], undefined);
    check(['tenant-approvers', id], enrollable, ['tenants', i, 'approvers'], ['tenants', i, 'approvers']);
  }
  return found;
}

/** Returns undefined if the active policy needs no change. @throws CliError if the result is invalid */
export async function planWithout(
  instance: Instance,
  memberships: readonly Membership[],
): Promise<PolicyChange | undefined> {
  if (memberships.length === 0 && instance.policy.equals(instance.activePolicy)) return undefined;
  const pathsIn = (tenant: string | undefined): YamlPath[] =>
    memberships.filter((one) => one.tenant === tenant).flatMap(({ paths }) => paths);
  const tenantFiles = splitPolicy(instance.policy).files.flatMap(({ tenant, bytes }): TenantFile[] => {
    const paths = pathsIn(tenant);
    if (paths.length === 0) return [];
    return [{ tenant, bytes: Buffer.from(removeYamlValues(Buffer.from(bytes).toString(), paths)) }];
  });
  return await planPolicy(instance, (text) => removeYamlValues(text, pathsIn(undefined)), tenantFiles);
}
