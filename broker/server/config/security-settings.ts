/** Extracts the security settings of a configuration, without secrets. */

import { resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { z } from 'zod';
import { innerSchema } from '../../common/config/paths.ts';
import { DEFAULT_MARK, type SecuritySettings, UNREADABLE } from '../../common/config/security-drift.ts';
import { type SecurityRule, securityRuleOf } from '../../common/config/security-rules.ts';
import type { ListedMember } from '../../state/tables/member-rows.ts';
import type { LastmileConfig } from './config.ts';
import { type ConfigDocument, configSchema } from './schema.ts';

type Config = Pick<LastmileConfig, 'settings' | 'directory' | 'isolation'>;

export interface TrustFile {
  /** Such as `attestation.issuers[ci].jwks_file`. */
  readonly key: string;
  /** Absolute. */
  readonly path: string;
}

interface Setting {
  readonly key: string;
  readonly rule: SecurityRule;
  /** Undefined if the key is unset. */
  readonly value: unknown;
  readonly isDefault: boolean;
}

/**
 * @param digestOf returns the digest of a file's active content, or undefined if that is not known
 * @param recordedMembers those in the cluster's journal, which replace `cluster.members` if there are any
 */
export function securitySettings(
  config: Config,
  digestOf: (file: TrustFile) => string | undefined,
  recordedMembers: readonly ListedMember[] = [],
): SecuritySettings {
  const settings: Record<string, string> = {};
  for (const { key, rule, value, isDefault } of settingsOf(config, recordedMembers)) {
    settings[key] = (isDefault ? DEFAULT_MARK : '') + JSON.stringify(reported(rule, value));
  }
  for (const file of trustFilesOf(config)) {
    const digest = digestOf(file);
    settings[file.key] = digest === undefined ? UNREADABLE : JSON.stringify(`sha256:${digest}`);
  }
  return settings;
}

export function trustFilesOf(config: Config): TrustFile[] {
  return [...settingsOf(config)].flatMap(({ key, rule, value }) =>
    rule.isTrustFile && typeof value === 'string' ? { key, path: resolve(config.directory, value) } : [],
  );
}

/** Escapes the name, because an origin may contain brackets. */
export const itemKey = (list: string, name: string): string => `${list}[${encodeURI(name.toWellFormed())}]`;

function reported(rule: SecurityRule, value: unknown): unknown {
  if (value === undefined) return rule.unset ?? null;
  return rule.report === undefined ? value : rule.report(value as never);
}

/** Fills in the defaults that depend on the profile or the environment. */
function settingsOf(
  { settings, isolation }: Config,
  recorded: readonly ListedMember[] = [],
): Iterable<Setting> {
  const document = settings.parsed as ConfigDocument;
  const { workload_api: agent, cluster } = document;
  const members = recorded.map(({ origin, publicKey }) => ({ origin, public_key: publicKey }));
  return walk('', configSchema, {
    ...document,
    cluster: cluster && members.length > 0 ? { ...cluster, members } : cluster,
    isolation: { ...document.isolation, mode: isolation.mode },
    workload_api: agent && { ...agent, socket: agent.socket ?? process.env['SPIFFE_ENDPOINT_SOCKET'] },
  });
}

/** Yields only keys that have a rule, so that a new secret cannot be reported by default. */
function* walk(key: string, schema: z.ZodType, value: unknown): Generator<Setting> {
  const rule = securityRuleOf(key);
  if (rule !== undefined && 'irrelevant' in rule) return;
  const type = unwrapped(schema);
  if (type instanceof z.ZodArray && securityRuleOf(`${key}[]`) !== undefined) {
    const items = (value ?? []) as readonly ({ name: string } | { origin: string })[];
    const names = items.map((item) => ('name' in item ? item.name : item.origin));
    if (rule !== undefined) yield { key, rule, value: names, isDefault: names.length === 0 };
    for (const [i, name] of names.entries())
      yield* walk(itemKey(key, name), type.element as z.ZodType, items[i]);
  } else if (type instanceof z.ZodObject && value !== undefined && !key.endsWith('].overrides')) {
    if (rule !== undefined) yield { key, rule, value: true, isDefault: false };
    for (const [name, member] of Object.entries(type.shape))
      yield* walk(key === '' ? name : `${key}.${name}`, member, (value as Record<string, unknown>)[name]);
  } else if (rule !== undefined) {
    const hasDefault = schema instanceof z.ZodDefault || schema instanceof z.ZodPrefault;
    const fallback = hasDefault ? schema.parse(undefined) : rule.unset;
    yield { key, rule, value, isDefault: value === undefined || isDeepStrictEqual(value, fallback) };
  }
}

function unwrapped(schema: z.ZodType): z.ZodType {
  const inner = innerSchema(schema);
  return inner === undefined ? schema : unwrapped(inner);
}
