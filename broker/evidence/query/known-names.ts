/** Reads the names that audit entries, the key catalog and stored policies have. */

import { hash as digest } from 'node:crypto';
import { GOVERNANCE_RULE } from '../../../policy/quorum.ts';
import type { Dimension } from '../../audit/query/dimensions.ts';
import type { Filter } from '../../audit/query/filter.ts';
import {
  allEntries,
  countAll,
  firstEntries,
  type LogQueries,
  type Period,
} from '../../audit/query/queries.ts';
import { decodeText } from '../../base/decode.ts';
import { isRecord } from '../../base/unknown.ts';
import type { ControlClient } from '../../client/control-client.ts';
import type { GetAccessResponse__Output as Access } from '../../proto/gen/lastmile/v1/GetAccessResponse.ts';

/** The kinds that the broker defines in its catalog, configuration or policy. */
export type DefinedKind = 'key' | 'workload' | 'approver' | 'rule' | 'token';

/** The kinds that only audit entries have. A `version` is written `KEY@VERSION`. */
type LoggedKind =
  | 'version'
  | 'operation'
  | 'reason'
  | 'algorithm'
  | 'issuer'
  | 'approval'
  | 'policy'
  | 'credential'
  | 'credentialKey'
  | 'evidence'
  | 'ca'
  | 'peer';

export type NameKind = DefinedKind | LoggedKind;

/** A request that was denied or failed, and a freeze, can name a key that does not exist. */
const OF_REAL_KEY: Filter = {
  not: { anyOf: [{ decision: 'deny' }, { performed: ['no', 'unknown'] }, { kind: ['freeze', 'unfreeze'] }] },
};
const IN_POLICIES: readonly NameKind[] = ['workload', 'approver', 'rule'];
/** Each policy that is read adds an audit entry. */
const MAX_EARLIER_POLICIES = 100;
/** The role may not read the policy, or the broker does not have it. */
const UNREAD_POLICY: readonly unknown[] = ['POLICY_DENIED', 'CONFLICT', 'REQUEST_INVALID'];
const SPIFFE_ID = /spiffe:\/\/[\w./*-]+/g;

/** The names that the policies have, and whether every policy that could have one was read. */
interface PolicyNames {
  readonly names: readonly string[];
  readonly isWhole: boolean;
}

/** Takes one short query if the name is in use. @param name may be a pattern */
export async function isLogged(log: LogQueries, kind: NameKind, name: string): Promise<boolean> {
  for (const filter of filtersFor(kind, name)) {
    const { entries } = await firstEntries(log, { ...evidenceFor(kind), ...filter }, { limit: 1 });
    if (entries.length > 0) return true;
  }
  return false;
}

function filtersFor(kind: NameKind, name: string): Filter[] {
  if (kind !== 'version') return dimensionsOf(kind).map((dimension) => ({ [dimension]: name }));
  const [key, version] = name.split('@');
  return [{ key, version }];
}

export async function loggedNames(log: LogQueries, kind: NameKind, period: Period = {}): Promise<string[]> {
  const names: string[][] = [];
  for (const dimension of dimensionsOf(kind)) {
    const { groups } = await countAll(log, { ...evidenceFor(kind), ...period }, [dimension]);
    names.push(groups.flatMap(({ values }) => values[0] || []));
  }
  return names.flat();
}

function dimensionsOf(kind: NameKind): Dimension[] {
  return kind === 'workload' ? ['workload', 'onBehalfOf'] : [kind];
}

function evidenceFor(kind: NameKind): Filter {
  return kind === 'key' ? OF_REAL_KEY : {};
}

/** Reads what a broker has in its catalog and its policies. `client` is undefined for a copy of a log. */
export class BrokerNames {
  readonly #client: Pick<ControlClient, 'audit'> | undefined;
  readonly #log: LogQueries;
  #access: Promise<Access | undefined> | undefined;
  #hasUnloadablePolicy = false;

  constructor(client: Pick<ControlClient, 'audit'> | undefined, log: LogQueries) {
    this.#client = client;
    this.#log = log;
  }

  async active(kind: NameKind): Promise<string[]> {
    if (kind !== 'key' && !IN_POLICIES.includes(kind)) return [];
    const access = await this.#activeAccess();
    if (access === undefined) return [];
    if (kind === 'key') return access.abilities.map(({ key }) => key);
    const names = await this.#namesIn(access.policy, kind);
    return kind === 'workload' ? [...names, ...access.administrators] : names;
  }

  /** True if a freeze, or a rule without a wildcard, has the name. Either may be mistyped, or precede a key's creation. */
  async mentions(kind: NameKind, name: string): Promise<boolean> {
    const access = await this.#activeAccess();
    if (access === undefined) return false;
    if (access.frozen.some(({ subject }) => subject === name)) return true;
    if (kind !== 'key' || !Buffer.from(access.policy).includes(name)) return false;
    return (await this.#namesIn(access.policy, kind)).includes(name);
  }

  /** Parses only the policies whose text may have `name`. A tenant's file omits the prefix of its ids. */
  async earlier(kind: NameKind, name: string): Promise<PolicyNames> {
    if (!IN_POLICIES.includes(kind)) return { names: [], isWhole: true };
    const access = await this.#activeAccess();
    if (access === undefined) return { names: [], isWhole: false };
    const hashes = (await this.#activated()).filter((hash) => hash !== hashOf(access.policy));
    const ending = /[\w-]*$/.exec(name)?.[0] ?? '';
    const names = kind === 'workload' ? await this.#configuredIds() : [];
    let isWhole = hashes.length <= MAX_EARLIER_POLICIES;
    for (const policyHash of hashes.slice(0, MAX_EARLIER_POLICIES)) {
      const policy = (await this.#getAccess(policyHash))?.policy;
      if (policy === undefined || hashOf(policy) !== policyHash) isWhole = false;
      else if (Buffer.from(policy).includes(ending)) names.push(...(await this.#namesIn(policy, kind)));
    }
    return { names, isWhole: isWhole && !this.#hasUnloadablePolicy };
  }

  async #namesIn(policy: Uint8Array, kind: NameKind): Promise<string[]> {
    const names = await namesIn(policy, kind);
    this.#hasUnloadablePolicy ||= names === undefined;
    return names ?? [];
  }

  /** Newest first. */
  async #activated(): Promise<string[]> {
    const filter = { kind: 'policy', operation: 'activate', decision: 'allow' };
    const { groups } = await countAll(this.#log, filter, ['policy']);
    return groups
      .toSorted((a, b) => b.lastAt.localeCompare(a.lastAt))
      .flatMap(({ values }) => values[0] || []);
  }

  /** A former administrator may appear only in a change of the configuration. */
  async #configuredIds(): Promise<string[]> {
    const ids: string[] = [];
    for await (const { entry } of allEntries(this.#log, { operation: 'configure', performed: 'yes' })) {
      ids.push(...spiffeIdsIn(JSON.stringify(entry.detail ?? {})));
    }
    return ids;
  }

  #activeAccess(): Promise<Access | undefined> {
    this.#access ??= this.#getAccess('');
    return this.#access;
  }

  async #getAccess(policyHash: string): Promise<Access | undefined> {
    try {
      return await this.#client?.audit('GetAccess', { policyHash });
    } catch (error) {
      if (isRecord(error) && UNREAD_POLICY.includes(error['reason'])) return undefined;
      throw error;
    }
  }
}

/** Returns undefined if this release cannot load the policy. */
async function namesIn(policy: Uint8Array, kind: NameKind): Promise<string[] | undefined> {
  if (kind === 'workload') return spiffeIdsIn(decodeText(policy, 'the policy'));
  // Loaded here, because most queries read no policy.
  const { loadPolicy } = await import('../../../policy/load/load.ts');
  const { ADMINISTRATORS_ROLE } = await import('../../../policy/load/load-roles.ts');
  const { issues, approvers, rules, roles, lifecycle } = loadPolicy(policy, { isInForce: true });
  if (issues.length > 0) return undefined;
  if (kind === 'key') {
    return [...rules, ...lifecycle].flatMap(({ keys = [] }) => keys.map(({ text }) => text));
  }
  if (kind === 'approver') return approvers.map(({ id }) => id);
  return [...[...rules, ...roles, ...lifecycle].map(({ id }) => id), GOVERNANCE_RULE, ADMINISTRATORS_ROLE];
}

/** A pattern names nobody: it matches a mistyped ID as well. Nor does a prefix in a condition, which ends in a slash. */
function spiffeIdsIn(text: string): string[] {
  return (text.match(SPIFFE_ID) ?? []).filter((id) => !id.includes('*') && !id.endsWith('/'));
}

function hashOf(policy: Uint8Array): string {
  return `sha256:${digest('sha256', policy)}`;
}
