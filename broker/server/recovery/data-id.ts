/** Gives the state directory an ID that `data_id` can pin, so that an unmounted volume does not pass as a new broker. */

import { randomUUID } from 'node:crypto';
import { existsSync, statSync } from 'node:fs';
import { lastmile, lastmileLine } from '../../base/command-hint.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { statePath } from '../../common/state-files/names.ts';
import { readTextSync } from '../../common/text/read-file.ts';
import type { LastmileConfig } from '../config/config.ts';

/** A restore would start a second history beside the other members' newer state, so `restore` refuses it. */
export const REPLACE_MEMBER = 'replace this member with a new broker: see docs/runbooks/broker-lost.md';

export type DataSettings = Pick<LastmileConfig, 'state' | 'dataId'> &
  Partial<Pick<LastmileConfig, 'cluster'>> & {
    readonly audit?: Pick<LastmileConfig['audit'], 'originFile'>;
  };

/** Members that share lastmile.yaml need no `data_id`, because the cluster knows which origins have had data. */
export function isPinnedByCluster({ cluster, audit }: Pick<DataSettings, 'cluster' | 'audit'>): boolean {
  return cluster !== undefined && audit?.originFile !== undefined;
}

export function readDataId(state: string): string | undefined {
  const file = statePath(state, 'dataId');
  if (statSync(file, { throwIfNoEntry: false }) === undefined) return undefined;
  return readTextSync(file).trim() || undefined;
}

/** Stores the pinned ID, or without one keeps or creates an ID. The caller must know that this is the right data. */
export async function assignDataId({ state, dataId }: DataSettings): Promise<string> {
  const found = readDataId(state);
  const id = dataId ?? found ?? randomUUID();
  if (id !== found) await replaceFile(statePath(state, 'dataId'), `${id}\n`);
  return id;
}

export function hasState(state: string): boolean {
  return (statSync(statePath(state, 'database'), { throwIfNoEntry: false })?.size ?? 0) > 0;
}

/** Explains why the directory is not the pinned one. Undefined if it is, or if nothing is pinned. */
export function dataIdMismatch({ state, dataId, cluster }: DataSettings): string | undefined {
  if (dataId === undefined) return undefined;
  const found = readDataId(state);
  if (found === dataId) return undefined;
  const has = found === undefined ? 'no ID' : `the ID ${JSON.stringify(found)}`;
  const missing = `the broker's data is missing: data_id is ${dataId}, but ${state} has ${has}`;
  const ifNew = 'Only if this broker has never run, remove data_id from lastmile.yaml';
  if (cluster !== undefined) return `${missing}. Mount the data volume, or ${REPLACE_MEMBER}. ${ifNew}`;
  return `${missing}. Mount the data volume, or run ${lastmile`restore BACKUP --reason '…'`}, or give up all freezes, counters and audit entries with ${lastmile`restore --discard-history --reason '…'`}. ${ifNew}`;
}

/** A new member has a copy of another's configuration. Only the cluster can tell it from one that lost its data. */
export function mayBeJoining({ state, cluster }: Pick<LastmileConfig, 'state' | 'cluster'>): boolean {
  if (cluster === undefined) return false;
  return !hasState(state) || existsSync(statePath(state, 'newStateMarker'));
}

export function dataIdAlarms(
  config: Pick<LastmileConfig, 'profile' | 'dataId'> & Pick<DataSettings, 'cluster' | 'audit'>,
  id: string | undefined,
): Alarm[] {
  const { profile, dataId } = config;
  if (isPinnedByCluster(config)) return [];
  if (profile !== 'production' || dataId !== undefined || id === undefined) return [];
  const summary = 'the broker would start even without its data volume';
  const note = `add \`data_id: "${id}"\``;
  return [
    alarm('data-id-unset', {
      summary,
      remedy: [{ setting: 'data_id', note }, { command: lastmileLine`config reload` }],
    }),
  ];
}
