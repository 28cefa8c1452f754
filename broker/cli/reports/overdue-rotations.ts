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

function unlessDenied(error: unknown): undefined {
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
  const versions = Map.groupBy(catalog?.keys ?? (await loggedVersions(logs)), ({ key }) => key);
  const counted = limited.filter((key) => terms(key)?.rotation.afterUses !== undefined);
  const { groups, each } = await countAcrossLogs(
    logs,
    { ...RELEASED, key: counted, not: { operation: UNCOUNTED } },
    ['key', 'version'],
  );
  const unknown = limited.filter((key) => !versions.has(key));
  const gaps = [];
  if (unknown.length > 0)
    gaps.push(
      `the age of ${unknown.join(', ')} is unknown: the log has no record of the active version, and your role cannot call Admin.ListKeyVersions`,
    );
  if (counted.length > 0 && each.some(({ prunedBefore, start }) => prunedBefore > 0 || start?.restoredAt))
    gaps.push(
      'keys with `afterUses` may be overdue without being listed, because their earlier uses are not in this log',
    );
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

/** Rebuilds the catalog for a role that cannot list keys. Omits a version whose creation is not in the log. */
async function loggedVersions(logs: readonly NamedLog[]) {
  const versions = new Map<string, { key: string; version: number; state: string; createdAt: string }>();
  const unknown = new Set<string>();
  for (const { key = '', operation, time, outcome, detail } of await changesOf(logs, {
    kind: 'method',
    not: { key: '' },
  })) {
    const { version, state } = Object(detail['settings']);
    if (outcome !== 'done' || typeof version !== 'number') continue;
    const isCreation = /^Admin\.(CreateKey|ImportKey|PrepareKeyVersion|BindKeyVersion)$/.test(operation);
    const createdAt = versions.get(`${key}@${version}`)?.createdAt ?? (isCreation ? time : '');
    versions.set(`${key}@${version}`, { key, version, state, createdAt });
  }
  for (const { key, state, createdAt } of versions.values())
    if (state === 'active' && createdAt === '') unknown.add(key);
  return [...versions.values()].filter(({ key }) => !unknown.has(key));
}
