/**
 * Isolates the parts of a multi-tenant policy. A tenant's file may name only keys under its prefix, identities assigned
 * to it and ids that it defines. The platform's part may not name a tenant's ids. Each part is checked separately, so
 * an error never reveals another part's contents.
 */

import { withOperationsExpanded } from '../operations.ts';
import { loadPatterns } from '../rule/load-patterns.ts';
import {
  type Pattern,
  parseKeyPattern,
  parseSpiffeIdPattern,
  patternCovers,
  patternsOverlap,
} from '../rule/pattern.ts';
import { type LifecycleDocument, NONE } from '../schema/quorum-schema.ts';
import type { TenantFileDocument } from '../schema/schema.ts';
import { TENANT_METHODS } from '../schema/vocabulary.ts';
import type { Report } from '../source/report.ts';
import type { YamlPath } from '../source/source.ts';
import { quoteSource } from '../source/source-issue.ts';
import { isIdOf, isWithin, ownersRole, type Tenant } from '../tenant.ts';
import { referencesOf } from '../terms/rule-terms.ts';
import { calendarReferences } from '../terms/schedule.ts';
import type { Reference } from '../terms/term.ts';
import { groupReferences, type WrittenSeats } from '../terms/written-seats.ts';
import { identitiesOf } from './load-tenants.ts';

/** A definition of an id, or a reference to one. */
interface Mention {
  readonly id: string;
  readonly list: Exclude<keyof TenantFileDocument, 'version'>;
  readonly path: YamlPath;
}

const LISTS = ['approvers', 'lifecycle', 'keys', 'certificateProfiles', 'rules'] as const;
const MAPS = ['groups', 'calendars', 'limits'] as const;

function definitions(file: TenantFileDocument): Mention[] {
  return [
    ...LISTS.flatMap((list) => file[list].map(({ id }, i) => ({ id, list, path: [list, i, 'id'] }))),
    ...MAPS.flatMap((list) => Object.keys(file[list]).map((id) => ({ id, list, path: [list, id] }))),
  ];
}

function references({ groups, lifecycle, keys, rules }: TenantFileDocument): Mention[] {
  const at = (found: readonly Reference[], ...start: YamlPath) =>
    found.flatMap(({ list, ids, path }) => named(list, ids, ...start, ...path));
  return [
    ...Object.entries(groups).flatMap(([name, members]) => named('approvers', members, 'groups', name)),
    ...lifecycle.flatMap(({ quorum }, i) => at(groupReferences(quorum, 'quorum'), 'lifecycle', i)),
    ...keys.flatMap(({ rotation }, i) => at(calendarReferences(rotation?.windows), 'keys', i, 'rotation')),
    ...rules.flatMap((rule, i) => at(referencesOf(withOperationsExpanded(rule)), 'rules', i)),
  ];
}

function named(list: Mention['list'], ids: string | readonly string[] = [], ...path: YamlPath): Mention[] {
  return typeof ids === 'string'
    ? [{ id: ids, list, path }]
    : ids.map((id, i) => ({ id, list, path: [...path, i] }));
}

/** Publication paths cannot contain dots, so a tenant's paths use `--` as the separator. */
function isPathOf({ id }: Tenant, as: string): boolean {
  return as === id || as.startsWith(`${id}--`);
}

export function checkPlatformIsolation(
  platform: TenantFileDocument & {
    readonly roles: readonly { readonly id: string }[];
    readonly governance?: WrittenSeats | undefined;
  },
  tenants: readonly Tenant[],
  report: Report,
): void {
  const mentions = [
    ...definitions(platform),
    ...references(platform),
    ...groupReferences(platform.governance, 'governance').flatMap(({ list, ids, path }) =>
      named(list, ids, ...path),
    ),
    ...platform.roles.map(({ id }, i) => ({ id, path: ['roles', i, 'id'] })),
  ];
  for (const { id, path } of mentions) {
    // Compare case-insensitively, because approver ids must differ by more than case.
    const tenant = tenants.find((one) => isIdOf(one, id.toLowerCase()));
    if (tenant !== undefined)
      report.refuse(
        path,
        `${quoteSource(id)} belongs to the tenant \`${tenant.id}\` and can be used only in its file`,
      );
  }
  for (const [i, { publish }] of platform.keys.entries()) {
    const tenant = publish && tenants.find((one) => isPathOf(one, publish.as));
    if (tenant !== undefined)
      report.refuse(['keys', i, 'publish', 'as'], `this path belongs to the tenant \`${tenant.id}\``);
  }
}

export function checkTenantIsolation(file: TenantFileDocument, tenant: Tenant, report: Report): void {
  checkNames(file, tenant, report);
  checkKeys(file, tenant, report);
  checkIdentities(file, tenant, report);
  for (const [i, { methods }] of file.lifecycle.entries()) {
    for (const [j, method] of methods.entries()) {
      if (!TENANT_METHODS.some((own) => own === method))
        report.refuse(
          ['lifecycle', i, 'methods', j],
          `${method} is reserved for the platform; a tenant cannot set its quorum`,
        );
    }
  }
}

function checkNames(file: TenantFileDocument, tenant: Tenant, report: Report): void {
  const defined = definitions(file);
  for (const { id, path } of defined) {
    if (!isIdOf(tenant, id)) report.refuse(path, `${quoteSource(id)} must begin with \`${tenant.id}.\``);
    else if (id === ownersRole(tenant))
      report.refuse(path, `\`${id}\` is reserved for the owners' role; choose another id`);
  }
  const known = new Set(defined.map(({ list, id }) => `${list} ${id}`));
  for (const { id, list, path } of references(file)) {
    if (known.has(`${list} ${id}`)) continue;
    const ids = defined.filter((one) => one.list === list).map((one) => one.id);
    report.refuseUnknown(path, `${quoteSource(id)} is not among the \`${list}\` of this file`, id, ids);
  }
  for (const [i, { publish }] of file.keys.entries()) {
    if (publish !== undefined && !isPathOf(tenant, publish.as))
      report.refuse(
        ['keys', i, 'publish', 'as'],
        `${quoteSource(publish.as)} is not a path of this tenant`,
        `${tenant.id}, or a path that starts with ${tenant.id}--`,
      );
  }
}

function checkKeys(file: TenantFileDocument, { prefix }: Tenant, report: Report): void {
  const expected = `names below the prefix, such as ${prefix}/**`;
  for (const list of ['rules', 'lifecycle', 'keys'] as const) {
    for (const [i, { keys }] of file[list].entries()) {
      // Without `keys`, a `lifecycle` rule covers every key, and a key use rule is for `random`, which belongs to no
      // tenant.
      if (keys === undefined) report.refuse([list, i], "`keys` is required in a tenant's file", expected);
      for (const [j, key] of (keys ?? []).entries()) {
        if (!isWithin(prefix, key))
          report.refuse(
            [list, i, 'keys', j],
            `${quoteSource(key)} matches keys outside \`${prefix}\``,
            expected,
          );
      }
    }
  }
}

function checkIdentities(file: TenantFileDocument, tenant: Tenant, report: Report): void {
  const among = (given: readonly Pattern[], what: string, texts: readonly string[], path: YamlPath): void => {
    for (const own of loadPatterns(texts, parseSpiffeIdPattern, path, report)) {
      if (!given.some((pattern) => patternCovers(pattern, own)))
        report.refuse(
          [...path, texts.indexOf(own.text)],
          `${quoteSource(own.text)} is not among the ${what} assigned to this tenant`,
          given.map(({ text }) => text).join(', ') || undefined,
        );
    }
  };
  const { workloads, approvers, owners } = identitiesOf(tenant);
  for (const [i, rule] of file.rules.entries()) {
    // A tenant may deny its own keys to any workload.
    if (rule.effect === 'allow') among(workloads, '`workloads`', rule.workloads, ['rules', i, 'workloads']);
  }
  for (const [i, { rotation }] of file.keys.entries())
    among(workloads, '`workloads`', rotation?.confirmedBy ?? [], ['keys', i, 'rotation', 'confirmedBy']);
  for (const [i, { spiffeId, alsoRequestsAs = [] }] of file.approvers.entries()) {
    if (spiffeId !== undefined && spiffeId !== NONE) {
      among(approvers, '`approvers`', [spiffeId], ['approvers', i, 'spiffeId']);
    }
    const path = ['approvers', i, 'alsoRequestsAs'];
    among([...workloads, ...approvers, ...owners], 'identities', alsoRequestsAs, path);
  }
}

/**
 * Rejects a tenant's rule for `Admin.RotateKey` if the platform guards a rotation step for the same keys. Such a rule
 * overrides those for the steps, so the tenant's approvers would replace the platform's. `loadLifecycle` rejects
 * overlapping rules for the same method.
 */
export function checkPlatformQuorums(
  own: readonly LifecycleDocument[],
  platform: readonly LifecycleDocument[],
  report: Report,
  platformReport: Report,
): void {
  for (const [j, { id, methods, keys = ['**'] }] of platform.entries()) {
    if (!methods.includes('Admin.PrepareKeyVersion') && !methods.includes('Admin.ActivateKeyVersion'))
      continue;
    const guarded = loadPatterns(keys, parseKeyPattern, ['lifecycle', j, 'keys'], platformReport);
    for (const [i, rule] of own.entries()) {
      if (!rule.methods.includes('Admin.RotateKey')) continue;
      const patterns = loadPatterns(rule.keys ?? [], parseKeyPattern, ['lifecycle', i, 'keys'], report);
      if (patterns.some((key) => guarded.some((other) => patternsOverlap(key, other))))
        report.refuse(
          ['lifecycle', i, 'methods'],
          `the platform's rule \`${id}\` already sets the quorum for rotation steps on these keys; remove \`Admin.RotateKey\``,
        );
    }
  }
}
