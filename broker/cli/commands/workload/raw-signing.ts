/**
 * Plans the deny rules that keep raw signing off when an edit removes a key's last typed signing rule. Without them,
 * a rule that allows `sign` by a wildcard would let its workloads forge whatever the key's verifiers accept.
 */

import { hash } from 'node:crypto';
import { freedKeys } from '../../../../policy/diff/restrictive-change.ts';
import type { LoadedPolicy } from '../../../../policy/load/load.ts';
import { signDenialTest, TYPED_ONLY_PREFIX } from '../../../../policy/load/typed-only.ts';
import { isReservedKeyName } from '../../../../policy/names/key-name.ts';
import {
  matchesPattern,
  type Pattern,
  parseKeyPattern,
  parseSpiffeIdPattern,
} from '../../../../policy/rule/pattern.ts';
import { MAX_PATTERNS } from '../../../../policy/schema/schema-parts.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { currentVersion } from '../../../keys/current-version.ts';
import type { KeyVersion__Output } from '../../../proto/gen/lastmile/v1/KeyVersion.ts';

interface DenyRule {
  readonly id: string;
  readonly description: string;
  readonly effect: 'deny';
  readonly workloads: readonly string[];
  readonly keys: readonly string[];
  readonly operations: readonly ['sign'];
}

export interface RawSigningPlan {
  readonly denyRules: readonly DenyRule[];
  /** The keys that lose their last typed rule but need no deny rule, because they allow raw signing. */
  readonly rawSigningKeys: readonly string[];
}

const DESCRIPTION = 'Keeps raw signing off after the last typed signing rule was removed.';
/** Leaves space for a counter within the 64 characters of an id. */
const MAX_READABLE_ID = 58;

/** @param trustDomains those that the broker serves */
export async function planRawSigning(
  client: ControlClient,
  before: LoadedPolicy,
  after: LoadedPolicy,
  trustDomains: readonly string[],
): Promise<RawSigningPlan> {
  const workloads = everyWorkload(after, trustDomains);
  const isOpen = (key: Pattern): boolean => !signDenialTest(after.rules, key)(workloads);
  const freed = freedKeys(before.rules, after.rules).filter(isOpen);
  if (freed.length === 0) return { denyRules: [], rawSigningKeys: [] };

  const versions = await currentVersions(client);
  const takenIds = new Set([...after.rules, ...after.roles].map(({ id }) => id));
  const denyRules: DenyRule[] = [];
  const rawSigningKeys = new Set<string>();
  for (const pattern of freed) {
    const matching = versions.filter(({ key }) => matchesPattern(pattern, key.split('/')));
    const exempt = matching.filter(({ rawSigning }) => rawSigning);
    for (const { key } of exempt) rawSigningKeys.add(key);
    // A pattern cannot make an exception, so beside an exempt key the others are denied by name.
    const others = matching.filter(({ rawSigning }) => !rawSigning).map(({ key }) => parseKeyPattern(key));
    const keys = exempt.length === 0 ? [pattern] : others.filter(isOpen);
    for (let start = 0; start < keys.length; start += MAX_PATTERNS) {
      denyRules.push({
        id: takeId(pattern, takenIds),
        description: DESCRIPTION,
        effect: 'deny',
        workloads: workloads.map(({ text }) => text),
        keys: keys.slice(start, start + MAX_PATTERNS).map(({ text }) => text),
        operations: ['sign'],
      });
    }
  }
  return { denyRules, rawSigningKeys: [...rawSigningKeys] };
}

/** Returns the version that decides a key's settings: the current one, or else the newest. */
export function decidingVersion(versions: readonly KeyVersion__Output[]): KeyVersion__Output | undefined {
  return currentVersion(versions) ?? versions.at(-1);
}

async function currentVersions(client: ControlClient): Promise<KeyVersion__Output[]> {
  const { keys } = await client.admin('ListKeyVersions', {});
  const byKey = Map.groupBy(keys, ({ key }) => key);
  return [...byKey].flatMap(([key, versions]) =>
    isReservedKeyName(key) ? [] : (decidingVersion(versions) ?? []),
  );
}

/** A pattern needs a literal trust domain. Rules may also name domains that the broker does not serve yet. */
function everyWorkload({ rules }: LoadedPolicy, trustDomains: readonly string[]): Pattern[] {
  const named = rules
    .filter(({ effect, operations }) => effect === 'allow' && operations.includes('sign'))
    .flatMap(({ workloads }) => workloads.flatMap(({ segments }) => segments.slice(0, 1)));
  const domains = new Set([...trustDomains, ...named]);
  return [...domains].map((domain) => parseSpiffeIdPattern(`spiffe://${domain}/**`));
}

/** Returns an id that is not in `taken`, and adds it. */
function takeId({ text, exact }: Pattern, taken: Set<string>): string {
  const readable = TYPED_ONLY_PREFIX + text.replaceAll('/', '.');
  const isReadable = exact && readable.length <= MAX_READABLE_ID;
  const base = isReadable ? readable : TYPED_ONLY_PREFIX + hash('sha256', text).slice(0, 14);
  let id = base;
  for (let count = 2; taken.has(id); count++) id = `${base}-${count}`;
  taken.add(id);
  return id;
}
