/** Defines the top-level schema of a policy file. */

import { z } from 'zod';
import { keyTerms, MAX_KEY_TERMS } from './key-schema.ts';
import { certificateProfile } from './profile-schema.ts';
import { approver, governance, groups, lifecycleRule, MAX_APPROVERS, MAX_GROUPS } from './quorum-schema.ts';
import { dates, rule } from './rule-schema.ts';
import { duration, id, keyPatterns, workloadPatterns } from './schema-parts.ts';
import { MAX_TENANTS, tenant } from './tenant-schema.ts';
import { ROLE_METHOD_PATTERNS } from './vocabulary.ts';

/** Names reserved for later versions. A policy that uses one is rejected instead of being partly enforced. */
export const NOT_YET_IN_POLICY: ReadonlySet<string> = new Set([
  'raw',
  'is',
  'tpm',
  'sign-ssh-certificate',
  'Approvals.*',
]);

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
      .describe('Entries of workloads of these trust domains.'),
    workloads: workloadPatterns.optional().describe('Entries of these workloads.'),
    keys: keyPatterns.optional().describe('Entries about these keys.'),
  })
  .describe(
    'What of the log the members see; without it, everything. Everything named must hold. Audit methods only.',
  );

const role = z.strictObject({
  id,
  members: workloadPatterns.describe(
    'SPIFFE IDs of people and tools that operate or audit. None may match a rule that allows key use.',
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
    .describe('What the members may call. Everything else is denied.'),
  description: z.string().max(1024).optional().describe('For people.'),
});

const weight = z.strictObject({
  workloads: workloadPatterns,
  weight: z
    .number()
    .int()
    .min(1)
    .max(1000)
    .describe(`Share of a busy token, beside ${DEFAULT_WEIGHT} of whoever is not named.`),
});

export const policySchema = z.strictObject({
  version: z.literal(1).describe('Of the format.'),
  roles: z.array(role).max(MAX_ROLES).default([]).describe('Who may operate and audit. Default deny.'),
  tenants: z
    .array(tenant)
    .max(MAX_TENANTS)
    .default([])
    .describe(
      'Teams that administer the keys below a prefix. The file of each follows at the end, after a line `--- # tenant ID`.',
    ),
  approvers: z.array(approver).max(MAX_APPROVERS).default([]).describe('Who can be asked to approve.'),
  groups: groups
    .refine((named) => Object.keys(named).length <= MAX_GROUPS, `are more than ${MAX_GROUPS}`)
    .default({})
    .describe('Names for several `approvers`, for `quorum`.'),
  governance: governance.optional(),
  lifecycle: z
    .array(lifecycleRule)
    .max(MAX_RULES)
    .default([])
    .describe('Which changes of keys need approvals.'),
  keys: z
    .array(keyTerms)
    .max(MAX_KEY_TERMS)
    .default([])
    .describe(
      'Who learns the public halves of keys, and how their versions are replaced. A key that none names is not published.',
    ),
  calendars: z
    .record(id, dates)
    .default({})
    .describe(
      'Named lists of dates, such as holidays and change freezes, for `except` of windows: `2026-12-24`, `2026-12-24..2027-01-06`, or `12-25` for every year.',
    ),
  clock: z
    .strictObject({
      maxDoubt: duration
        .default('1s')
        .describe('How far the clock may be in doubt; beyond it windows are closed. At most `5m`.'),
    })
    .default({ maxDoubt: '1s' })
    .describe('How exact time must be.'),
  certificateProfiles: z
    .array(certificateProfile)
    .max(256)
    .default([])
    .describe('What certificates may be, for `sign-certificate`.'),
  weights: z
    .array(weight)
    .max(1024)
    .default([])
    .describe('Fair shares of busy tokens. Of several that match, the smallest holds.'),
  rules: z
    .array(rule)
    .max(MAX_RULES)
    .default([])
    .describe('Which workload may use which key for what. Default deny.'),
});

/**
 * The sections that a tenant's file may have. The others affect more than one tenant's keys, so only the platform sets
 * them.
 */
export const tenantFileSchema = policySchema.pick({
  version: true,
  approvers: true,
  groups: true,
  lifecycle: true,
  keys: true,
  calendars: true,
  certificateProfiles: true,
  rules: true,
});

export type TenantFileDocument = z.output<typeof tenantFileSchema>;
export type PolicyDocument = z.output<typeof policySchema>;
export type RoleDocument = PolicyDocument['roles'][number];
export type RuleDocument = PolicyDocument['rules'][number];
export type CertificateProfileDocument = PolicyDocument['certificateProfiles'][number];
