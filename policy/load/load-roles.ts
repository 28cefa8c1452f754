/** Loads the roles for operators and auditors: the administrators, the `roles` section and tenants' owners. */

import type { MethodDecision } from '../decision.ts';
import { loadPatterns } from '../rule/load-patterns.ts';
import { type Pattern, parseKeyPattern, parseSpiffeIdPattern, patternsOverlap } from '../rule/pattern.ts';
import { spiffeIdOrUndefined } from '../rule/scope.ts';
import type { RoleDocument } from '../schema/schema.ts';
import {
  ADMINISTRATOR_METHODS,
  ROLE_METHODS,
  roleMethodMatches,
  TENANT_METHODS,
} from '../schema/vocabulary.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource } from '../source/source-issue.ts';
import { ownersRole, type Tenant } from '../tenant.ts';
import type { LoadedRule } from './load-rule.ts';

export interface LoadedRole {
  readonly id: string;
  readonly members: readonly Pattern[];
  readonly methods: readonly string[];
  readonly scope: MethodDecision['scope'];
  /** Set on the implicit role of a tenant's owners. */
  readonly tenant?: Tenant | undefined;
}

/** The id of the implicit role for the administrators in lastmile.yaml. Policies cannot use this id. */
export const ADMINISTRATORS_ROLE = 'administrators';

export function administratorRole(administrators: readonly string[], report: Report): LoadedRole[] {
  const members: Pattern[] = [];
  for (const administrator of administrators) {
    const id = spiffeIdOrUndefined(administrator);
    if (id === undefined || id.segments.length === 0) {
      report.refuse([], `the administrator ${quoteSource(administrator)} is not a SPIFFE ID with a path`);
    } else {
      members.push({ text: id.id, segments: [id.trustDomain, ...id.segments], exact: true });
    }
  }
  if (members.length === 0) return [];
  return [
    {
      id: ADMINISTRATORS_ROLE,
      members,
      methods: [
        'Admin.*',
        'Audit.*',
        'Approvals.List',
        'Approvals.Withdraw',
        'Approvals.AcceptState',
        ...ADMINISTRATOR_METHODS,
      ],
      scope: undefined,
    },
  ];
}

export function loadRole(role: RoleDocument, path: YamlPath, report: Report): LoadedRole {
  const { methods, scope } = role.allow;
  if (scope !== undefined) {
    const at = [...path, 'allow', 'scope'];
    if (Object.keys(scope).length === 0)
      report.refuse(at, '`scope` is empty; remove it to show all audit entries');
    if (scope.workloads !== undefined)
      loadPatterns(scope.workloads, parseSpiffeIdPattern, [...at, 'workloads'], report);
    if (scope.keys !== undefined) loadPatterns(scope.keys, parseKeyPattern, [...at, 'keys'], report);
    for (const [i, trustDomain] of (scope.trustDomains ?? []).entries()) {
      if (spiffeIdOrUndefined(`spiffe://${trustDomain}`)?.segments.length !== 0) {
        report.refuse([...at, 'trustDomains', i], `${quoteSource(trustDomain)} is not a trust domain name`);
      }
    }
    // Only Audit methods enforce a scope.
    const unscoped = methods.findIndex((method) => !method.startsWith('Audit.'));
    if (unscoped >= 0) {
      report.refuse(
        [...path, 'allow', 'methods', unscoped],
        `\`scope\` applies only to Audit methods; move ${quoteSource(methods[unscoped] ?? '')} to a separate role`,
      );
    }
  }
  return {
    id: role.id,
    members: loadPatterns(role.members, parseSpiffeIdPattern, [...path, 'members'], report),
    methods,
    scope:
      scope === undefined
        ? undefined
        : {
            ...(scope.trustDomains === undefined ? {} : { trustDomains: scope.trustDomains }),
            ...(scope.workloads === undefined ? {} : { workloads: scope.workloads }),
            ...(scope.keys === undefined ? {} : { keys: scope.keys }),
          },
  };
}

export function tenantRole(tenant: Tenant): LoadedRole {
  const scope = { keys: [`${tenant.prefix}/**`] };
  return {
    id: ownersRole(tenant),
    members: tenant.owners.map(parseSpiffeIdPattern),
    methods: TENANT_METHODS,
    scope,
    tenant,
  };
}

/** Rejects roles that give one identity different scopes for a method, because file order must not decide. */
export function checkScopes(roles: readonly LoadedRole[], report: Report): void {
  const scoped = roles.filter((role) => role.scope !== undefined);
  const first = roles.findIndex((role) => role.id !== ADMINISTRATORS_ROLE);
  for (const [i, a] of scoped.entries()) {
    for (const b of scoped.slice(i + 1)) {
      const shared = ROLE_METHODS.find((method) =>
        [a, b].every((role) => role.methods.some((m) => roleMethodMatches(m, method))),
      );
      if (shared === undefined || sameScope(a, b)) continue;
      if (a.members.some((member) => b.members.some((other) => patternsOverlap(member, other)))) {
        report.refuse(
          ['roles', roles.indexOf(b) - first, 'members'],
          `an identity can be in both \`${a.id}\` and \`${b.id}\`, which give ${shared} different scopes`,
        );
      }
    }
  }
}

function sameScope(a: LoadedRole, b: LoadedRole): boolean {
  const text = ({ scope }: LoadedRole): string =>
    JSON.stringify(
      [scope?.trustDomains, scope?.workloads, scope?.keys].map((names) => names?.toSorted() ?? null),
    );
  return text(a) === text(b);
}

/** No identity may both use keys and hold a role. Deny rules are exempt, so that they can match a whole domain. */
export function checkSeparation(
  roles: readonly LoadedRole[],
  rules: readonly LoadedRule[],
  report: Report,
): void {
  const members = roles.flatMap((role) => role.members.map((pattern) => ({ role, pattern })));
  if (members.length === 0) return;
  const checked = new Map<string, string | undefined>();
  for (const rule of rules) {
    if (rule.effect === 'deny') continue;
    for (const [i, workload] of rule.workloads.entries()) {
      let finding = checked.get(workload.text);
      if (finding === undefined && !checked.has(workload.text)) {
        const hit = members.find(({ pattern }) => patternsOverlap(pattern, workload));
        if (hit !== undefined) finding = describeOverlap(hit.role, hit.pattern);
        checked.set(workload.text, finding);
      }
      if (finding !== undefined) {
        report.refuse(
          ['rules', rule.index, 'workloads', i],
          `${quoteSource(workload.text)} also matches ${finding}: no identity may both use keys and operate or audit`,
        );
      }
    }
  }
}

function describeOverlap(role: LoadedRole, member: Pattern): string {
  const name = quoteSource(member.text);
  return role.id === ADMINISTRATORS_ROLE
    ? `the administrator ${name} of lastmile.yaml`
    : `${name} of the role \`${role.id}\``;
}
