/** Defines the schema of the `tenants` section. */

import { z } from 'zod';
import { workloadPatterns } from './schema-parts.ts';

export const MAX_TENANTS = 100;
/** Dots and double dashes separate a tenant id from the rest of a name. Forbidding them prevents collisions. */
export const TENANT_ID: RegExp = /^(?=.{1,24}$)[a-z][a-z0-9]*(?:-[a-z0-9]+)*$/;

const count = (max: number, preset: number, what: string) =>
  z.number().int().min(1).max(max).default(preset).describe(what);

export const tenant = z
  .strictObject({
    id: z
      .string()
      .regex(TENANT_ID, 'must be 1 to 24 of a-z, 0-9 and single dashes, beginning with a letter')
      .describe(
        "The tenant's name. Every id in its file must start with this name and a dot, and no other id may.",
      ),
    prefix: z
      .string()
      .min(1)
      .max(64)
      .optional()
      .describe(
        'The tenant owns the key with this name and all keys under it, such as `teams/payments`. Defaults to `id`.',
      ),
    owners: workloadPatterns.describe(
      "SPIFFE ID patterns of the tenant's administrators. They must not hold a role or own another tenant.",
    ),
    workloads: workloadPatterns.describe(
      "SPIFFE ID patterns of the workloads that the tenant's allow rules may name.",
    ),
    approvers: workloadPatterns
      .optional()
      .describe(
        "Patterns for the SPIFFE IDs that the tenant's approvers may have. By default they cannot have one.",
      ),
    limits: z
      .strictObject({
        sessions: count(
          4096,
          4,
          "The maximum number of concurrent token operations with the tenant's keys. Further operations wait.",
        ),
        rate: count(
          1_000_000,
          1000,
          "The maximum number of token operations per second with the tenant's keys.",
        ),
        keys: count(100_000, 100, 'The number of keys at which the owners can no longer create more.'),
      })
      .prefault({})
      .describe("The tenant's quotas on each broker."),
    description: z.string().max(1024).optional().describe('A free-text description.'),
  })
  .describe('A team with its own keys, rules and approvers.');

export type TenantDocument = z.output<typeof tenant>;
