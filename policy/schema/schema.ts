/** Defines the top-level schema of a policy file. */

import { z } from 'zod';
import type { Operation } from '../operations.ts';
import { DEFAULT_DURATIONS } from './defaults.ts';
import { keyTerms, MAX_KEY_TERMS } from './key-schema.ts';
import { certificateProfile } from './profile-schema.ts';
import { approver, governance, groups, lifecycleRule, MAX_APPROVERS } from './quorum-schema.ts';
import { dates, limit, rule } from './rule-schema.ts';
import { duration, id, keyPatterns, workloadPatterns } from './schema-parts.ts';
import { MAX_TENANTS, tenant } from './tenant-schema.ts';
import { ROLE_METHOD_PATTERNS } from './vocabulary.ts';

/** Names reserved for later versions. A policy that uses one is rejected instead of being partly enforced. */
export const RESERVED_POLICY_NAMES: ReadonlySet<string> = new Set(['raw', 'is', 'Approvals.*']);

const MAX_RULES = 20_000;
const MAX_ROLES = 256;
export const DEFAULT_WEIGHT = 100;

const scope = z
  .strictObject({
    trustDomains: z
      .array(z.string().min(1).max(255))
      .min(1)
      .max(64)
      .optional()
      .describe('Only entries from workloads in these trust domains.'),
    workloads: workloadPatterns.optional().describe('Only entries from these workloads.'),
    keys: keyPatterns.optional().describe('Only entries for these keys.'),
  })
  .describe(
    'Restricts the audit entries that members can see. All terms must match. Defaults to all entries. Only for Audit methods.',
  );

const role = z.strictObject({
  id,
  members: workloadPatterns.describe(
    'SPIFFE ID patterns of operators, auditors and their tools. A member must not match any rule that allows key use.',
  ),
  allow: z
    .strictObject({
      methods: z
        .array(z.enum(ROLE_METHOD_PATTERNS))
        .min(1)
        .max(64)
        .describe('`Admin.*`, `Audit.*` or single methods such as `Audit.Query`.'),
      scope: scope.optional(),
    })
    .describe('The methods that members may call. All others are denied.'),
  description: z.string().max(1024).optional().describe('A free-text description.'),
});

const weight = z.strictObject({
  workloads: workloadPatterns,
  weight: z
    .number()
    .int()
    .min(1)
    .max(1000)
    .describe(`The relative share of a busy token. Unlisted workloads have ${DEFAULT_WEIGHT}.`),
});

export const policySchema = z.strictObject({
  version: z.literal(1).describe('The file format version.'),
  roles: z
    .array(role)
    .max(MAX_ROLES)
    .default([])
    .describe('Grants Admin and Audit methods to operators and auditors. The default is deny.'),
  tenants: z
    .array(tenant)
    .max(MAX_TENANTS)
    .default([])
    .describe(
      "Teams that administer the keys under a prefix. Each tenant's file is appended to the policy after a line `--- # tenant ID`.",
    ),
  approvers: z
    .array(approver)
    .max(MAX_APPROVERS)
    .default([])
    .describe('The people who can approve requests.'),
  groups: groups.default({}).describe('Named groups of `approvers`, for use in quorums.'),
  governance: governance.optional(),
  lifecycle: z
    .array(lifecycleRule)
    .max(MAX_RULES)
    .default([])
    .describe('The key management methods that need approval.'),
  keys: z
    .array(keyTerms)
    .max(MAX_KEY_TERMS)
    .default([])
    .describe(
      'Publication, rotation and other settings for keys. A key that no entry matches is not published.',
    ),
  calendars: z
    .record(id, dates)
    .default({})
    .describe(
      "Named lists of dates, such as holidays and change freezes, for a window's `except`: `2026-12-24`, `2026-12-24..2027-01-06`, or `12-25` for every year.",
    ),
  limits: z
    .record(id, limit)
    .default({})
    .describe(
      'Named limits, each with the fields of `rules[].limits[]`. All rules that list a name share its counters.',
    ),
  clock: z
    .strictObject({
      maxDoubt: duration
        .default(DEFAULT_DURATIONS.maxDoubt)
        .describe('The maximum clock uncertainty, at most `5m`. Above it, time windows fail closed.'),
    })
    .default({ maxDoubt: DEFAULT_DURATIONS.maxDoubt })
    .describe('The required clock accuracy.'),
  certificateProfiles: z
    .array(certificateProfile)
    .max(256)
    .default([])
    .describe('Constraints on the certificates that `sign-certificate` issues.'),
  weights: z
    .array(weight)
    .max(1024)
    .default([])
    .describe("Workloads' shares of busy tokens. If several entries match, the smallest weight applies."),
  rules: z
    .array(rule)
    .max(MAX_RULES)
    .default([])
    .describe('The rules that allow or deny key use. The default is deny.'),
});

/** Only the platform sets the other sections, because they affect more than one tenant's keys. */
export const tenantFileSchema = policySchema.pick({
  version: true,
  approvers: true,
  groups: true,
  lifecycle: true,
  keys: true,
  calendars: true,
  limits: true,
  certificateProfiles: true,
  rules: true,
});

export type TenantFileDocument = z.output<typeof tenantFileSchema>;
export type PolicyDocument = z.output<typeof policySchema>;
/** A valid policy as written, without defaults. */
export type WrittenPolicy = z.input<typeof policySchema>;
export type RoleDocument = PolicyDocument['roles'][number];
export type ParsedRule = PolicyDocument['rules'][number];
/** A rule as its terms see it, after `withOperationsExpanded`. */
export type RuleDocument = Omit<ParsedRule, 'operations'> & { operations: Operation[] };
export type CertificateProfileDocument = PolicyDocument['certificateProfiles'][number];
