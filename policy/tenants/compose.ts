/** Parses the platform's part and the tenants' files, checks their isolation, and merges them into one document. */

import {
  type PolicyDocument,
  policySchema,
  RESERVED_POLICY_NAMES,
  type TenantFileDocument,
  tenantFileSchema,
} from '../schema/schema.ts';
import type { Finding } from '../source/finding.ts';
import { Report, type SourceLocator } from '../source/report.ts';
import { parseYamlSource, type YamlPath, type YamlSource } from '../source/source.ts';
import { quoteSource, type SourceIssue } from '../source/source-issue.ts';
import { readSource } from '../source/source-schema.ts';
import type { Tenant } from '../tenant.ts';
import { checkPlatformIsolation, checkPlatformQuorums, checkTenantIsolation } from './isolation.ts';
import { loadTenants } from './load-tenants.ts';
import { MAX_TENANT_BYTES, splitPolicy, type TenantFile, tenantSeparator } from './parts.ts';

export interface PolicyFileNames {
  readonly file?: string | undefined;
  /** File names by tenant id. Defaults to `file#id`, with lines counted from the tenant's separator line. */
  readonly tenantFiles?: ReadonlyMap<string, string> | undefined;
}

interface Composed {
  readonly ok: true;
  readonly document: PolicyDocument;
  /** The merged document as written, without defaults. */
  readonly written: Values;
  /** Maps paths in the merged document to their source files. */
  readonly places: SourceLocator;
  readonly tenants: readonly Tenant[];
  readonly nearMisses: readonly Finding[];
}

export type ComposedPolicy = Composed | { readonly ok: false; readonly issues: readonly SourceIssue[] };

type Values = Readonly<Record<string, unknown>>;

interface Part {
  readonly source: YamlSource;
  readonly document: TenantFileDocument;
}

/** Never throws for bad input. */
export function composePolicy(bytes: Uint8Array, names: PolicyFileNames, maxBytes: number): ComposedPolicy {
  // Do not split an oversized policy; `parseYamlSource` rejects it.
  const { platform, files } = bytes.length > maxBytes ? { platform: bytes, files: [] } : splitPolicy(bytes);
  const parsed = parseYamlSource(platform, { file: names.file, maxBytes });
  if (!parsed.ok) return parsed;
  const { source } = parsed;
  const nearMisses: Finding[] = [];
  const read = readSource(source, policySchema, { notYet: RESERVED_POLICY_NAMES, nearMisses });
  if (!read.ok) return read;
  const document = read.value;
  if (document.tenants.length === 0 && files.length === 0)
    return { ok: true, document, written: source.value as Values, places: source, tenants: [], nearMisses };

  const report = new Report(source, false);
  const tenants = loadTenants(document.tenants, report);
  checkPlatformIsolation(document, tenants, report);
  checkTenantFilesPresent(tenants, files, report);
  if (report.issues.length > 0) return { ok: false, issues: report.issues };

  const parts: Part[] = [{ source, document }];
  const issues: SourceIssue[] = [];
  for (const tenant of tenants) {
    const text = files.find((one) => one.tenant === tenant.id)?.bytes ?? new Uint8Array();
    if (new TextDecoder().decode(text).trim() === '') continue;
    const part = readTenantFile(text, tenantFileName(names, tenant.id), nearMisses);
    if ('issues' in part) {
      issues.push(...part.issues);
      continue;
    }
    const own = new Report(part.source, false);
    checkTenantIsolation(part.document, tenant, own);
    checkPlatformQuorums(part.document.lifecycle, document.lifecycle, own, report);
    issues.push(...own.issues);
    parts.push(part);
  }
  if (issues.length + report.issues.length > 0) return { ok: false, issues: [...report.issues, ...issues] };
  return {
    ok: true,
    document: merged(parts.map((part) => part.document)) as PolicyDocument,
    written: merged(parts.map((part) => part.source.value as Values)),
    places: placesIn(parts, source),
    tenants,
    nearMisses,
  };
}

export function tenantFileName({ file = '<input>', tenantFiles }: PolicyFileNames, tenant: string): string {
  return tenantFiles?.get(tenant) ?? `${file}#${tenant}`;
}

function readTenantFile(
  bytes: Uint8Array,
  file: string,
  nearMisses: Finding[],
): Part | { readonly issues: readonly SourceIssue[] } {
  const parsed = parseYamlSource(bytes, { file, maxBytes: MAX_TENANT_BYTES });
  if (!parsed.ok) return parsed;
  const read = readSource(parsed.source, tenantFileSchema, { notYet: RESERVED_POLICY_NAMES, nearMisses });
  return read.ok ? { source: parsed.source, document: read.value } : read;
}

/** Requires one file per tenant, or deploying only the platform's part would delete all tenants' rules. */
function checkTenantFilesPresent(
  tenants: readonly Tenant[],
  files: readonly TenantFile[],
  report: Report,
): void {
  for (const [i, { id }] of tenants.entries()) {
    const count = files.filter(({ tenant }) => tenant === id).length;
    if (count !== 1)
      report.refuse(
        ['tenants', i, 'id'],
        `the tenant \`${id}\` has ${count === 0 ? 'no file' : `${count} files`} in this policy`,
        `a line \`${tenantSeparator(id)}\` at the end, followed by the tenant's file, which may be empty`,
      );
  }
  for (const { tenant } of files) {
    if (!tenants.some(({ id }) => id === tenant))
      report.refuse(
        ['tenants'],
        `the policy has a file for ${quoteSource(tenant)}, which is not declared in \`tenants\``,
      );
  }
}

/** Concatenates lists and merges maps. The isolation checks guarantee that names do not collide. */
function merged(parts: readonly Values[]): Values {
  const whole: Record<string, unknown> = {};
  for (const [name, value] of parts.flatMap((part) => Object.entries(part))) {
    const before = whole[name];
    if (Array.isArray(before)) whole[name] = before.concat(value);
    else if (typeof before === 'object') whole[name] = { ...before, ...(value as Values) };
    else whole[name] = value;
  }
  return whole;
}

function placesIn(parts: readonly Part[], platform: YamlSource): SourceLocator {
  function find(path: YamlPath): readonly [YamlSource, YamlPath] {
    const [list = '', place = '', ...rest] = path;
    let at = place;
    for (const { source } of parts) {
      if (source.valueAt([list, at]) !== undefined) return [source, [list, at, ...rest]];
      const passed = source.valueAt([list]);
      if (typeof at === 'number' && Array.isArray(passed)) at -= passed.length;
    }
    return [platform, path];
  }
  return {
    issue(path, ...more) {
      const [source, own] = find(path);
      return source.issue(own, ...more);
    },
    valueAt(path) {
      const [source, own] = find(path);
      return source.valueAt(own);
    },
    issueWithin(path, ...more) {
      const [source, own] = find(path);
      return source.issueWithin(own, ...more);
    },
  };
}
