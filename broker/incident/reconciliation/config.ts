/** Defines the `reconciliation` section of lastmile.yaml, whose descriptions become the configuration reference. */

import { z } from 'zod';
import { findProfile } from '../../../hsm-adapters/profiles/profiles.ts';
import type { Findings } from '../../common/config/file-checks.ts';
import { leadsTo } from '../../common/config/paths.ts';
import { duration } from '../../common/config/values.ts';

const ownCount = z.strictObject({
  name: z.string().min(1).max(63).describe('One of `tokens`.'),
  log: leadsTo('token-log', z.string().min(1).max(1024))
    .optional()
    .describe('The file in which the HSM’s log has a line `TIME SERIAL CKA_ID` for each use of a key.'),
  counter: z
    .int()
    .min(0x8000_0000)
    .max(0xffff_ffff)
    .optional()
    .describe(
      'In place of `log`: the vendor’s attribute in which a key counts its uses, such as 0x80000101. Without either, the one that the token’s profile knows.',
    ),
  without_other_brokers: z
    .boolean()
    .default(false)
    .describe(
      'The count has no uses of other brokers of the cluster. In a cluster it is not compared otherwise.',
    ),
  delay: duration({ min: '0s', max: '1h' })
    .prefault('0s')
    .describe('How long after a use the count has it, at most: more than 0s for a log that is shipped.'),
});

export const reconciliationSchema = z
  .strictObject({
    interval: duration({ min: '1s', max: '1h' })
      .prefault('5m')
      .describe('How often the workers’ counters and the tokens’ own counts are compared with the log.'),
    tokens: z
      .array(ownCount)
      .max(64)
      .default([])
      .describe(
        'Tokens that count uses themselves. On all others, uses around the broker are not observable.',
      ),
  })
  .prefault({})
  .describe('Finds uses of keys that the log does not have.');

export type OwnCount = {
  readonly name: string;
  readonly delayMs: number;
  readonly isWithoutOthers?: true;
} & ({ readonly log: string } | { readonly log?: undefined; readonly counter: number });

export interface ReconciliationConfig {
  readonly intervalMs: number;
  readonly tokens: readonly OwnCount[];
}

interface Document {
  readonly reconciliation: z.output<typeof reconciliationSchema>;
  readonly tokens: readonly { readonly name: string; readonly profile: string }[];
}

export function checkReconciliation(document: Document, findings: Findings): void {
  const counts = document.reconciliation.tokens;
  for (const [i, { name, log, counter }] of counts.entries()) {
    const refuse = (key: string, why: string) => findings.add(['reconciliation', 'tokens', i, key], why);
    if (!document.tokens.some((token) => token.name === name)) refuse('name', 'is not one of `tokens`');
    else if (counts.findIndex((count) => count.name === name) < i) refuse('name', 'is listed twice');
    else if (log !== undefined && counter !== undefined) refuse('counter', 'cannot be given with `log`');
    else if ((log ?? counter ?? counterOfProfile(document, name)) === undefined)
      refuse('name', 'has a profile that knows no usage counter: give `log` or `counter`');
  }
}

/** Converts a document that passed `checkReconciliation`. `at` makes a path absolute. */
export function toReconciliation(document: Document, at: (path: string) => string): ReconciliationConfig {
  return {
    intervalMs: document.reconciliation.interval,
    tokens: document.reconciliation.tokens.map(({ name, log, counter, delay: delayMs, ...count }) => ({
      name,
      delayMs,
      ...(count.without_other_brokers ? { isWithoutOthers: true } : {}),
      ...(log === undefined ? { counter: counter ?? counterOfProfile(document, name)! } : { log: at(log) }),
    })),
  };
}

function counterOfProfile({ tokens }: Document, name: string): number | undefined {
  return findProfile(tokens.find((token) => token.name === name)?.profile ?? '')?.usageCounter;
}
