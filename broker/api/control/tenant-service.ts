/** Implements the Admin RPCs that list ownership and read and set a tenant's policy file. */

import { hash } from 'node:crypto';
import type { PolicySet } from '../../../policy/decision.ts';
import type { PolicyGains } from '../../../policy/diff/gains.ts';
import { isReservedKeyName } from '../../../policy/names/key-name.ts';
import { PolicyError, type SourceIssue } from '../../../policy/source/source-issue.ts';
import { tenantFileName } from '../../../policy/tenants/compose.ts';
import { joinPolicy, splitPolicy, type TenantFile, withTenantFile } from '../../../policy/tenants/parts.ts';
import { commandName } from '../../base/command-hint.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import { truncateForAudit } from './free-text.ts';
import { type OperatorMethods, operatorOf, type Permission, requireReason } from './operator-methods.ts';
import {
  type ClusterPolicyControl,
  EditConflict,
  type PolicyVersions,
  reportedGains,
} from './policy-service.ts';

interface TenantServices {
  readonly policy: () => PolicySet;
  readonly policies: () => PolicyVersions;
  readonly clusterPolicy?: Pick<ClusterPolicyControl, 'amend'> | undefined;
  readonly catalog: Pick<KeyCatalog, 'names'>;
}

/** Each change permanently stores a complete policy. */
const MAX_CHANGES_AN_HOUR = 60;
const HOUR_MS = 3_600_000;
const WHOLE = 'policy';
const CONFLICTS_WITH_POLICY = `the file is valid on its own but conflicts with the rest of the policy: an operator can find the cause with ${commandName('tenants compose')}`;
const CHANGED_MEANWHILE = `someone else changed the tenant's file during this request: compare yours with ${commandName('tenants show')}, and apply it again`;

function fileOf(policy: Uint8Array, tenant: string): Uint8Array | undefined {
  return splitPolicy(policy).files.find((one) => one.tenant === tenant)?.bytes;
}

export function serveTenants({ serve, change, position }: OperatorMethods, services: TenantServices): void {
  const { policy, policies, clusterPolicy, catalog } = services;

  /** The monotonic times of each tenant's recent policy changes. */
  const changes = new Map<string, readonly number[]>();

  function tenantOf(named: string, { decision }: Permission): string {
    const id = decision.tenant?.id ?? named;
    if (!policy().ownership.tenants.some((tenant) => tenant.id === id))
      throw new Failure(
        'REQUEST_INVALID',
        `name one of the tenants that ${commandName('tenants list')} shows`,
      );
    return id;
  }

  async function activePolicy(): Promise<{ readonly policyHash: string; readonly bytes: Uint8Array }> {
    const policyHash = policy().hash;
    const bytes = await policies().read(policyHash);
    if (bytes !== undefined) return { policyHash, bytes };
    throw new Failure(
      'CONFLICT',
      'the active policy is missing from the stored policies: an operator must restore their directory from a backup',
      { because: 'policy-unavailable' },
    );
  }

  /** Checks against the platform policy only, so that errors reveal nothing about other tenants. */
  async function check(file: TenantFile, name: string): Promise<readonly SourceIssue[]> {
    const { platform, files } = splitPolicy((await activePolicy()).bytes);
    const emptied = files.map((one) =>
      one.tenant === file.tenant ? one : { ...one, bytes: new Uint8Array() },
    );
    const alone = joinPolicy({ platform, files: emptied });
    const own = (found: readonly SourceIssue[]): SourceIssue[] =>
      found
        .filter((issue) => issue.file === tenantFileName({ file: WHOLE }, file.tenant))
        .map((issue) => ({ ...issue, file: name }));
    try {
      const { issues, warnings } = await policies().check(withTenantFile(alone, file, name), WHOLE, alone);
      if (issues.length === 0) return own(warnings);
      throw own(issues).length > 0
        ? new PolicyError(own(issues))
        : new Failure('CONFLICT', CONFLICTS_WITH_POLICY, { because: 'setting-conflict' });
    } catch (cause) {
      if (!(cause instanceof PolicyError)) throw cause;
      throw new Failure(
        'REQUEST_INVALID',
        `the file is rejected and the previous one stays active:\n${cause.message}`,
        { cause },
      );
    }
  }

  async function apply(
    file: TenantFile,
    permission: Permission,
    { why, base }: { readonly why: string; readonly base: string },
  ): Promise<{ readonly policyHash: string; readonly gains: PolicyGains; readonly unchanged: boolean }> {
    const by = operatorOf(permission);
    const recent = (changes.get(file.tenant) ?? []).filter((at) => performance.now() - at < HOUR_MS);
    if (permission.decision.tenant !== undefined && recent.length >= MAX_CHANGES_AN_HOUR) {
      throw new Failure(
        'BUSY',
        `a tenant may change its file at most ${MAX_CHANGES_AN_HOUR} times an hour: freezes still work`,
        { because: 'tenant-quota' },
      );
    }
    let before = '';
    let replaced = base;
    const edit = (bytes: Uint8Array): Uint8Array => {
      // Authorise again: another policy change may have removed the caller as owner in the meantime.
      permission.recheck();
      const current = `sha256:${hash('sha256', fileOf(bytes, file.tenant) ?? '')}`;
      replaced ||= current;
      // Neither the request nor a retry may undo a concurrent change of the same file.
      if (current !== replaced) {
        throw new EditConflict('CONFLICT', CHANGED_MEANWHILE, { because: 'changed-concurrently' });
      }
      before = policy().hash;
      return withTenantFile(bytes, file);
    };
    const reader = permission.decision.tenant === undefined ? 'operator' : 'tenant';
    try {
      const { recheck } = permission;
      const next = await (clusterPolicy?.amend(edit, by, why, recheck) ??
        policies().amend(edit, by, recheck, why));
      changes.set(file.tenant, [...recent, performance.now()]);
      const gains = reportedGains(policies(), { before, after: next.hash }, reader);
      return { policyHash: next.hash, gains, unchanged: next.hash === before };
    } catch (cause) {
      throw cause instanceof PolicyError
        ? new Failure('CONFLICT', CONFLICTS_WITH_POLICY, { because: 'setting-conflict', cause })
        : cause;
    }
  }

  serve('Admin', 'ListOwners', () => {
    const { ownership } = policy();
    return {
      tenants: ownership.tenants.map(({ id, prefix, owners, workloads, approvers, limits }) => ({
        name: id,
        prefix,
        owners,
        workloads,
        approvers,
        maxSessions: limits.sessions,
        maxRate: limits.rate,
        maxKeys: limits.keys,
      })),
      keys: catalog
        .names()
        .map((name) => ({ name, owner: isReservedKeyName(name) ? 'lastmile' : ownership.ownerOfKey(name) })),
      rules: ownership.rules().map(({ id, owner }) => ({ name: id, owner })),
    };
  });

  serve('Admin', 'GetTenantPolicy', async (request, permission) => {
    const tenant = tenantOf(request.tenant, permission);
    const { policyHash, bytes } = await activePolicy();
    return {
      tenant,
      policyHash,
      content: fileOf(bytes, tenant),
    };
  });

  serve('Admin', 'SetTenantPolicy', async (request, permission) => {
    const { content, reason, dryRun } = request;
    const tenant = tenantOf(request.tenant, permission);
    const file = { tenant, bytes: content };
    const name = truncateForAudit(request.file) || tenant;
    if (dryRun) return { tenant, warnings: await check(file, name) };
    requireReason(reason);
    const { value, leafIndex } = await change(
      permission,
      { tenant, file: `sha256:${hash('sha256', content)}`, why: reason },
      async () => ({
        warnings: await check(file, name),
        ...(await apply(file, permission, { why: reason, base: request.base })),
      }),
    );
    return { tenant, ...value, log: position(leafIndex) };
  });
}
