/** Finds the keys that are past the policy's rotation limits, and the rotations that are blocked or paused. */

import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import { formatDuration } from '../../../policy/names/duration.ts';
import { operationsReturning } from '../../../policy/operations.ts';
import { rotationTerms } from '../../../policy/rule/wallet-keys.ts';
import { CATALOG_RECORD } from '../../audit/entry/entry-details.ts';
import { History } from '../../audit/history/history.ts';
import { type Gap, unreadGap } from '../../audit/history/verdict.ts';
import { mergedLog } from '../../audit/query/multi-log.ts';
import { countAll } from '../../audit/query/queries.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { RELEASED } from '../../incident/impact/log-snapshot.ts';
import { currentVersion } from '../../keys/current-version.ts';
import { formatTime } from '../document/format.ts';
import { activePolicy } from '../query/active-policy.ts';
import { isDenial } from '../shared/denied-request.ts';
import { changesOf, type Logs, unlessDenied } from './log-records.ts';
import { isRotationOnTime, stallOf } from './rotation-on-time.ts';

/** As in automatic rotation, these do not count against `afterUses`. */
const UNCOUNTED = [...operationsReturning('verdict', 'plaintext'), 'sign-csr', 'sign-crl'];

export interface RotationGap extends Gap {
  /** The key that may be overdue. */
  readonly key?: string;
}

/**
 * A part that cannot be read is null, and adds to `gaps`. `client` is undefined for a copy of the log.
 * @param onUncounted receives each gap that hides uses of an active version under `afterUses`
 */
export async function overdueRotations(
  logs: Logs,
  gaps: RotationGap[],
  client?: ControlClient,
  onUncounted: (gap: RotationGap) => unknown = (gap) => gaps.push(gap),
) {
  if (client === undefined) {
    gaps.push(unreadGap('a copy of the log does not include the policy, so overdue rotations are missing'));
    return { keys: null, stalled: null };
  }
  const listed = await client
    .admin('ListRotations', {})
    .catch(unlessDenied(gaps, 'Admin.ListRotations', 'paused and blocked rotations'));
  const stalled =
    listed?.rotations
      .filter((one) => stallOf(one) !== undefined)
      .map((one) => ({
        key: one.key,
        why: `the rotation is ${stallOf(one) === 'paused' ? 'paused' : `blocked: ${one.problem}`}`,
      })) ?? null;
  const access = await client
    .audit('GetAccess', {})
    .catch(unlessDenied(gaps, 'Audit.GetAccess', 'overdue rotations'));
  if (access === undefined) return { keys: null, stalled };
  const policy = compileLoadedPolicy(activePolicy(access).loaded, '');
  const signing = access.abilities.filter(({ operation }) => operation === 'sign');
  const settings = new Map(signing.map((ability) => [ability.key, ability]));
  const terms = (key: string) => rotationTerms(policy, key, settings.get(key));
  const limited = [...new Set(access.abilities.map(({ key }) => key))].filter((key) => {
    const { everyMs, afterUses } = terms(key)?.rotation ?? {};
    return (everyMs ?? afterUses) !== undefined;
  });
  if (limited.length === 0) return { keys: [], stalled };
  const catalog = await client.admin('ListKeyVersions', {}).catch((error) => {
    if (!isDenial(error)) throw error;
  });
  const versions = Map.groupBy(catalog?.keys ?? (await loggedVersions(logs, limited)), ({ key }) => key);
  const counted = limited.filter((key) => terms(key)?.rotation.afterUses !== undefined);
  const released = { ...RELEASED, key: counted, not: { operation: UNCOUNTED } };
  const history = new History(logs);
  const counts = await history.ask((log) => countAll(log, released, ['key', 'version']), {
    about: 'selected-logs',
  });
  const { groups } = counts.found;
  const isCut = counts.gaps.some(({ cause }) => cause !== 'unread');
  const activeOf = (key: string) =>
    currentVersion((versions.get(key) ?? []).toSorted((a, b) => a.version - b.version));
  const doubt = (key: string): string => `${key} may be overdue, because the log lacks part of its history`;
  for (const key of isCut && catalog ? counted : []) {
    const since = activeOf(key)?.createdAt;
    if (since === undefined) continue;
    const message = `${doubt(key)} since ${since}: supply that part, or rotate the key`;
    const missing = await history.gaps({ about: 'other-period', since });
    for (const gap of missing) onUncounted({ ...gap, message, key });
  }
  const keys = limited.flatMap((key) => {
    if (!versions.has(key) || (isCut && !catalog)) gaps.push({ ...unreadGap(doubt(key)), key });
    const active = activeOf(key);
    if (active === undefined) return [];
    const { version, createdAt } = active;
    const { everyMs = Infinity, afterUses = Infinity, overlapMs } = terms(key)!.rotation;
    const rotation = listed?.rotations.find((one) => one.key === key);
    if (isRotationOnTime(rotation, versions.get(key) ?? [], Date.parse(access.now), overlapMs)) return [];
    const due = Date.parse(createdAt) + everyMs;
    const uses = groups.find(({ values }) => values[0] === key && values[1] === String(version))?.count ?? 0;
    const isOld = due <= Date.parse(access.now);
    const why = isOld
      ? `due since ${formatTime(due)}; the policy rotates it every ${formatDuration(everyMs)}`
      : `used ${uses} times; the policy rotates it after ${afterUses}`;
    return isOld || uses >= afterUses ? { key, version, why } : [];
  });
  return { keys, stalled };
}

/** Rebuilds the catalog for a role that cannot list keys. A version is self-tested when it is created. */
async function loggedVersions(logs: Logs, key: readonly string[]) {
  const changes = await changesOf(logs, { kind: 'method', key, performed: 'yes' });
  const states = new Map(
    changes.flatMap((one) => (one.state ? [[`${one.key}@${one.version}`, one.state]] : [])),
  );
  const { groups } = await countAll(
    mergedLog(logs),
    { kind: 'key-proof', key, not: { operation: CATALOG_RECORD } },
    ['key', 'version'],
  );
  return groups.map(({ values, firstAt }) => ({
    key: values[0]!,
    version: Number(values[1]),
    state: states.get(values.join('@')) ?? 'active',
    algorithms: [] as string[],
    createdAt: firstAt,
  }));
}
