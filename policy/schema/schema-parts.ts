/** Defines the field schemas that several sections of a policy share. */

import { z } from 'zod';
import { DURATION } from '../names/duration.ts';

export const id: z.ZodString = z
  .string()
  .regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/, 'must be 1 to 64 letters, digits, dots, dashes and underscores')
  .describe('The name that appears in decisions and audit entries. Must be unique among rules and roles.');

/** The most patterns in one list of workloads or keys. */
const MAX_PATTERNS = 256;

export const workloadPatterns: z.ZodArray<z.ZodString> = z
  .array(z.string().min(1).max(2048))
  .min(1)
  .max(MAX_PATTERNS)
  .describe(
    'SPIFFE ID patterns. `*` matches one path segment, and `**` zero or more. The trust domain must be literal.',
  );

export const keyPatterns: z.ZodArray<z.ZodString> = z
  .array(z.string().min(1).max(128))
  .min(1)
  .max(MAX_PATTERNS)
  .describe(
    'Key name patterns. `*` matches one segment, and `**` zero or more. Keys under `lastmile/` are reserved.',
  );

export const duration: z.ZodString = z
  .string()
  .regex(DURATION, 'is not a duration such as 10s, 15m, 8h or 30d');

export const owner: z.ZodOptional<z.ZodString> = z
  .string()
  .min(1)
  .max(128)
  .optional()
  .describe(
    'The responsible team or person, as free text. Defaults to the tenant. Without either, the item is listed as an orphan.',
  );
