/** Defines the `reconciliation` section of lastmile.yaml, whose descriptions become the configuration reference. */

import { z } from 'zod';
import { findProfile } from '../../../hsm-adapters/profiles/profiles.ts';
import type { Findings } from '../../common/config/file-checks.ts';
import { markAsPath } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { group, LIVE, setting } from '../../common/config/setting.ts';
import { duration } from '../../common/config/values.ts';

const usageSource = group({
  name: setting(z.string().min(1).max(63), {
    description: 'Name of a token in `tokens`.',
    reload: LIVE,
    security: rules.ITEM_NAME,
  }),
  log: setting(markAsPath('token-log', z.string().min(1).max(1024)).optional(), {
    description: 'Path of the HSM’s usage log, with one `TIME SERIAL CKA_ID` line per key use.',
    reload: LIVE,
    security: rules.ANY,
  }),
  counter: setting(z.int().min(0x8000_0000).max(0xffff_ffff).optional(), {
    description:
      'Vendor attribute that holds each key’s usage counter, such as 0x80000101. Use instead of `log`. If neither is set, the HSM profile’s counter is used.',
    reload: LIVE,
    security: rules.ANY,
  }),
  without_other_brokers: setting(z.boolean().default(false), {
    description:
      'Confirms that the count excludes uses by other brokers. In a cluster, the count is compared only if this is true.',
    reload: LIVE,
    security: rules.ANY,
  }),
  delay: setting(duration({ min: '0s', max: '1h' }).prefault('0s'), {
    description:
      'Maximum time until a key use appears in the count. Set it above 0s for a log that is shipped from another host.',
    reload: LIVE,
    security: rules.HIGHER_WEAKENS,
  }),
});

export const reconciliationSchema = group({
  interval: setting(duration({ min: '1s', max: '1h' }).prefault('5m'), {
    description: 'How often worker counters and token usage counts are compared with the audit log.',
    reload: LIVE,
    security: rules.HIGHER_WEAKENS,
  }),
  tokens: setting(z.array(usageSource).max(64).default([]), {
    description:
      'Tokens that have a usage log or usage counters. Broker bypass cannot be detected on other tokens.',
    reload: LIVE,
    security: rules.ANY,
  }),
})
  .prefault({})
  .describe('Detects key uses that are missing from the audit log.');

export type UsageCountSource = {
  readonly name: string;
  readonly delayMs: number;
  readonly isWithoutOthers?: true;
} & ({ readonly log: string } | { readonly log?: undefined; readonly counter: number });

export interface ReconciliationConfig {
  readonly intervalMs: number;
  readonly tokens: readonly UsageCountSource[];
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
      refuse('name', 'has an HSM profile without a usage counter: set `log` or `counter`');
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
