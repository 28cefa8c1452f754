/** Finds the restrictions that the audit log remembers for versions that the catalog has lost. */

import { allEntries, type LogQueries } from '../../audit/query/queries.ts';

/** The state in which to adopt each restricted version, by its number. */
export type LoggedStates = ReadonlyMap<number, 'suspended' | 'compromised'>;

/** Reads this log, and the restore that began it. A scheduled destruction counts as a suspension: both stop every use. */
export async function loggedStates(log: LogQueries, key: string): Promise<LoggedStates> {
  const states = new Map<number, 'suspended' | 'compromised'>();
  const resumed = await lastCalls(log, key, 'Admin.ResumeKeyVersion');
  const disabled = [
    ...(await lostInRestore(log, key, 'lostDisabled')),
    ...(await lastCalls(log, key, 'Admin.SuspendKeyVersion')),
    ...(await lastCalls(log, key, 'Admin.DestroyKeyVersion')),
  ];
  for (const [version, leafIndex] of disabled) {
    if (leafIndex > (resumed.get(version) ?? -1)) states.set(version, 'suspended');
  }
  const compromised = [
    ...(await lostInRestore(log, key, 'lostCompromised')),
    ...(await lastCalls(log, key, 'Admin.CompromiseKeyVersion')),
  ];
  for (const [version] of compromised) states.set(version, 'compromised');
  return states;
}

/** Maps each version to the leaf of the last successful call that named it. */
async function lastCalls(log: LogQueries, key: string, operation: string): Promise<Map<number, number>> {
  const leaves = new Map<number, number>();
  const calls = { kind: 'method', key, operation, performed: 'yes' };
  for await (const { entry, leafIndex } of allEntries(log, calls, {})) {
    const version = Number(entry.detail?.['version']);
    leaves.set(version, Math.max(leafIndex, leaves.get(version) ?? 0));
  }
  return leaves;
}

/** Maps each version that the restore's entry lists under `field` to that entry's leaf. */
async function lostInRestore(log: LogQueries, key: string, field: string): Promise<Map<number, number>> {
  const leaves = new Map<number, number>();
  for await (const { entry, leafIndex } of allEntries(log, { operation: 'log.restore' }, {})) {
    const lost = entry.detail?.[field];
    for (const id of Array.isArray(lost) ? lost : []) {
      const [name, version] = String(id).split('#');
      if (name === key) leaves.set(Number(version), leafIndex);
    }
  }
  return leaves;
}
