/** Finds the keys that are past the policy's rotation limits, and the rotations that are blocked or paused. */

import { termsByKey } from '../../../policy/load/load-keys.ts';
import { formatDuration } from '../../../policy/names/duration.ts';
import { operationsReturning } from '../../../policy/operations.ts';
import { countAcrossLogs, type NamedLog } from '../../audit/query/multi-log.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { LastmileError } from '../../client/transport/errors.ts';
import { RELEASED } from '../../incident/impact/log-snapshot.ts';
import { reviewedPolicy } from '../audit/review/reviewed-policy.ts';
import { formatTime } from '../document/format.ts';
import type { CliContext } from '../shared/context.ts';
import { changesOf } from './log-records.ts';

/** As in automatic rotation, these do not count against `afterUses`. */
const UNCOUNTED = [...operationsReturning('verdict', 'plaintext'), 'sign-csr', 'sign-crl'];

export interface OverdueRotations {
  /** Null if the policy could not be read. */
  readonly keys: readonly { readonly key: string; readonly version: number; readonly why: string }[] | null;
  /** Null if the caller's role cannot list rotations. */
  readonly stalled: readonly { readonly key: string; readonly why: string }[] | null;
  readonly gaps: readonly string[];
}

export function unlessDenied(error: unknown): undefined {
  if (!(error instanceof LastmileError) || error.reason !== 'POLICY_DENIED') throw error;
  return undefined;
}

/** `client` is undefined for a copy of the log. */
export async function overdueRotations(
  context: CliContext,
  logs: readonly NamedLog[],
  client: ControlClient | undefined,
): Promise<OverdueRotations> {
  const listed = await client?.admin('ListRotations', {}).catch(unlessDenied);
  const stalled =
    listed?.rotations.flatMap(({ key, paused, problem }) =>
      paused || problem
        ? { key, why: paused ? 'the rotation is paused' : `the rotation is blocked: ${problem}` }
        : [],
    ) ?? null;
  const access = await client?.audit('GetAccess', {}).catch(unlessDenied);
  if (access === undefined) {
    const cause = client
      ? 'your role cannot read the policy (Audit.GetAccess)'
      : 'a copy of the log does not include the policy';
    return { keys: null, stalled, gaps: [`overdue rotations are unknown: ${cause}`] };
  }
  const terms = termsByKey((await reviewedPolicy(context, undefined, access)).loaded.keys);
  const limited = [...new Set(access.abilities.map(({ key }) => key))].filter((key) => {
    const { everyMs, afterUses } = terms(key)?.rotation ?? {};
    return (everyMs ?? afterUses) !== undefined;
  });
  if (limited.length === 0) return { keys: [], stalled, gaps: [] };
  const catalog = await client?.admin('ListKeyVersions', {}).catch(unlessDenied);
  const versions = Map.groupBy(catalog?.keys ?? (await loggedVersions(logs, limited)), ({ key }) => key);
  const counted = limited.filter((key) => terms(key)?.rotation.afterUses !== undefined);
  const { groups, each } = await countAcrossLogs(
    logs,
    { ...RELEASED, key: counted, not: { operation: UNCOUNTED } },
    ['key', 'version'],
  );
  const isCut = each.some(({ prunedBefore, start }) => prunedBefore > 0 || start?.restoredAt);
  const uncertain = limited.filter(
    (key) => !versions.has(key) || (isCut && (!catalog || counted.includes(key))),
  );
  const gaps = uncertain.map((key) => `${key} may be overdue, because the log lacks part of its history`);
  const keys = limited.flatMap((key) => {
    const [active] = (versions.get(key) ?? [])
      .filter(({ state }) => state === 'active')
      .sort((a, b) => b.version - a.version);
    if (active === undefined) return [];
    const { version, createdAt } = active;
    const { everyMs = Infinity, afterUses = Infinity } = terms(key)!.rotation;
    const due = Date.parse(createdAt) + everyMs;
    if (due <= Date.parse(access.now))
      return {
        key,
        version,
        why: `due since ${formatTime(due)}; the policy rotates it every ${formatDuration(everyMs)}`,
      };
    const uses = groups.find(({ values }) => values[0] === key && values[1] === String(version))?.count ?? 0;
    return uses >= afterUses
      ? { key, version, why: `used ${uses} times; the policy rotates it after ${afterUses}` }
      : [];
  });
  return { keys, stalled, gaps };
}

/** Rebuilds the catalog for a role that cannot list keys. A version is self-tested when it is created. */
async function loggedVersions(logs: readonly NamedLog[], key: readonly string[]) {
  const changes = await changesOf(logs, { kind: 'method', key, performed: 'yes' });
  const settings = changes.map((one) => ({ ...Object(one.detail['settings']), key: one.key }));
  const states = new Map(settings.map((one) => [`${one.key}@${one.version}`, String(one.state)]));
  const { groups } = await countAcrossLogs(logs, { kind: 'key-proof', key }, ['key', 'version']);
  return groups.map(({ values, firstAt }) => ({
    key: values[0]!,
    version: Number(values[1]),
    state: states.get(values.join('@')) ?? 'active',
    createdAt: firstAt,
  }));
}
