/** Defines the `reconciliation` section of lastmile.yaml, whose descriptions become the configuration reference. */

import { resolve } from 'node:path';
import { z } from 'zod';
import type { UsageApi } from '../../../hsm-adapters/adapter.ts';
import { findProfile } from '../../../hsm-adapters/profiles/profiles.ts';
import type { CounterSource } from '../../../hsm-adapters/protocol/worker-frames.ts';
import type { Findings } from '../../common/config/file-checks.ts';
import { markAsPath } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { group, LIVE, setting } from '../../common/config/setting.ts';
import { duration } from '../../common/config/values.ts';

const MODULE_CONFIG = 'P11NETHSM_CONFIG_FILE';

const apiUrl = z
  .string()
  .max(1024)
  .refine(
    (url) => /^https:\/\/[^\s@?#]+$/.test(url) && URL.canParse(url),
    'must be an https URL without a user or a query, such as https://nethsm.example.org/api/v1',
  );

const fingerprint = z
  .string()
  .regex(/^[0-9a-fA-F]{2}(:?[0-9a-fA-F]{2}){31}$/, 'must be 64 hex digits, with or without colons');

/** `tokens[].usage_api`. */
export const usageApiSchema = group({
  url: setting(apiUrl, {
    description: 'The device’s `url` in the module’s configuration.',
    reload: LIVE,
    security: rules.ENDPOINT,
  }),
  user: setting(z.string().regex(/^[\w.~-]{1,257}$/, 'must be a NetHSM user ID'), {
    description:
      'The Operator’s `username` in the module’s configuration. The PIN is this user’s passphrase.',
    reload: LIVE,
    security: rules.ANY,
  }),
  sha256_fingerprints: setting(z.array(fingerprint).min(1).max(8), {
    description:
      'SHA-256 fingerprints of the device’s TLS certificate. The worker sends nothing to a server with another certificate.',
    reload: LIVE,
    security: rules.MORE_WEAKENS,
  }),
});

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
      'Vendor attribute that holds each key’s usage counter, such as 0x80000101. Use instead of `log`. If neither is set, the token’s `usage_api` or the HSM profile’s counter is used.',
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
} & ({ readonly log: string } | { readonly log?: undefined; readonly counter: CounterSource });

export interface ReconciliationConfig {
  readonly intervalMs: number;
  readonly tokens: readonly UsageCountSource[];
}

interface Document {
  readonly reconciliation: z.output<typeof reconciliationSchema>;
  readonly tokens: readonly TokenDocument[];
}

interface TokenDocument {
  readonly name: string;
  readonly profile: string;
  readonly login?: string | undefined;
  readonly environment: Readonly<Record<string, string>>;
  readonly usage_api?: z.output<typeof usageApiSchema> | undefined;
}

export function checkReconciliation(document: Document, findings: Findings): void {
  const counts = document.reconciliation.tokens;
  for (const [i, { name, log, counter }] of counts.entries()) {
    const refuse = (key: string, why: string) => findings.add(['reconciliation', 'tokens', i, key], why);
    if (!document.tokens.some((token) => token.name === name)) refuse('name', 'is not one of `tokens`');
    else if (counts.findIndex((count) => count.name === name) < i) refuse('name', 'is listed twice');
    else if (log !== undefined && counter !== undefined) refuse('counter', 'cannot be given with `log`');
    else if ((log ?? counter ?? counterOfProfile(document, name)) === undefined) {
      refuse('name', noCounterFinding(document, name));
    }
  }
  for (const [i, token] of document.tokens.entries()) {
    findings.add(['tokens', i, 'usage_api'], usageApiFinding(token, document));
  }
}

function noCounterFinding({ tokens }: Document, name: string): string {
  if (tokens.some((token) => token.name === name && hasApiCounter(token))) {
    return 'is a NetHSM, whose counters need `usage_api` in its entry of `tokens`';
  }
  return 'has an HSM profile without a usage counter: set `log` or `counter`';
}

function hasApiCounter({ profile }: TokenDocument): boolean {
  return findProfile(profile)?.usageRecord === 'api counter';
}

function usageApiFinding(token: TokenDocument, { reconciliation }: Document): string | undefined {
  if (token.usage_api === undefined) return undefined;
  if (!hasApiCounter(token)) return 'needs `profile: nethsm`';
  if (token.login === 'none') return 'needs a `pin`';
  if (!token.environment[MODULE_CONFIG]) return `needs \`${MODULE_CONFIG}\` in the token's \`environment\``;
  const count = reconciliation.tokens.find(({ name }) => name === token.name);
  if (count !== undefined && (count.log ?? count.counter) === undefined) return undefined;
  // The worker would keep its network permission for nothing.
  return 'is unused: remove it, or list the token in `reconciliation.tokens` without `log` and `counter`';
}

/** Converts a setting that passed `checkReconciliation`. `directory` is the worker's, as an absolute path. */
export function toUsageApi(
  { url, user, sha256_fingerprints: fingerprints }: z.output<typeof usageApiSchema>,
  directory: string,
  environment: TokenDocument['environment'],
): UsageApi {
  return {
    url,
    user,
    fingerprints: fingerprints.map((one) => one.replaceAll(':', '').toLowerCase()),
    moduleConfig: resolve(directory, environment[MODULE_CONFIG] ?? ''),
  };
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

function counterOfProfile({ tokens }: Document, name: string): CounterSource | undefined {
  const token = tokens.find((one) => one.name === name);
  return token?.usage_api === undefined ? findProfile(token?.profile ?? '')?.usageCounter : 'api';
}
