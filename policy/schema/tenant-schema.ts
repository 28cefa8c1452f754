/** Defines the schema of the `tenants` section. */

import { z } from 'zod';
import { workloadPatterns } from './schema-parts.ts';

export const MAX_TENANTS = 100;
/**
 * Forbids dots and double dashes, which separate a tenant id from the rest of a name, so names cannot collide across
 * tenants.
 */
export const TENANT_ID: RegExp = /^(?=.{1,24}$)[a-z][a-z0-9]*(?:-[a-z0-9]+)*$/;

const count = (max: number, preset: number, what: string) =>
  z.number().int().min(1).max(max).default(preset).describe(what);

export const tenant = z
  .strictObject({
    id: z
      .string()
      .regex(TENANT_ID, 'must be 1 to 24 of a-z, 0-9 and single dashes, beginning with a letter')
      .describe('Every id in its file begins with this and a dot, and no other id does.'),
    prefix: z
      .string()
      .min(1)
      .max(64)
      .optional()
      .describe('Its keys are this name and all below it, such as `teams/payments`. Default: `id`.'),
    owners: workloadPatterns.describe(
      'SPIFFE IDs of its administrators. They have no role, and no other tenant.',
    ),
    workloads: workloadPatterns.describe('Whom its rules may allow anything.'),
    approvers: workloadPatterns
      .optional()
      .describe('The SPIFFE IDs that its approvers may have. Left out: they have none.'),
    limits: z
      .strictObject({
        sessions: count(4096, 4, 'Operations with its keys that are at tokens at once; others wait.'),
        rate: count(1_000_000, 1000, 'Operations with its keys that go to tokens in a second.'),
        keys: count(100_000, 100, 'With so many keys, its owners create no more.'),
      })
      .prefault({})
      .describe('What it may take of each broker.'),
    description: z.string().max(1024).optional().describe('For people.'),
  })
  .describe('A team with keys, rules and approvers of its own.');

export type TenantDocument = z.output<typeof tenant>;
