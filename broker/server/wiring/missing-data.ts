/** Distinguishes a missing state or log directory, such as an unmounted volume, from a tampered log. */

import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { CHECKPOINT, TREE_HEAD } from '../../audit/publish/publisher.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { lastmile } from '../../base/command-hint.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Arrival } from '../../state/cluster/cluster.ts';
import { StateError } from '../../state/sqlite/database.ts';
import type { ReloadableComponent } from '../config/reloadable.ts';
import {
  assignDataId,
  type DataSettings,
  dataIdMismatch,
  hasState,
  isPinnedByCluster,
  REPLACE_MEMBER,
} from '../recovery/data-id.ts';
import { appendHistory, readHistory } from '../recovery/missing-history.ts';
import { requireOwnLog } from '../recovery/restored.ts';

interface Directories extends Pick<DataSettings, 'cluster'> {
  readonly state: string;
  readonly audit: { readonly directory: string };
}

function restoreState({ cluster }: Directories): string {
  const otherwise =
    cluster === undefined
      ? 'set a new audit.origin and audit.directory, and import the keys again'
      : REPLACE_MEMBER;
  return `${lastmile`restore BACKUP --keep-log --reason '…'`}. Without a backup, ${otherwise}`;
}

function restoreLog({ cluster }: Directories): string {
  if (cluster !== undefined) return REPLACE_MEMBER;
  return `move the state to DIR, empty both directories and run ${lastmile`restore BACKUP --state DIR --reason '…'`}`;
}

/**
 * Call this before opening `state.db`, which would create one in the directory that `restore` needs empty.
 * @throws StateError if there is a signed log and no state
 */
export function requireState(config: Directories): void {
  const {
    state,
    audit: { directory },
  } = config;
  const file = statePath(state, 'database');
  if (!existsSync(join(directory, CHECKPOINT)) || existsSync(statePath(state, 'restoreMarker'))) return;
  if (hasState(state)) return;
  requireOwnLog(directory);
  throw new StateError(
    `the state is missing: cannot find data in ${file}, but ${directory} contains a signed audit log, which was not checked or changed. Mount the state's volume, or correct \`state\` in lastmile.yaml. If the state is lost, empty its directory and run ${restoreState(config)}`,
  );
}

/** @throws StateError if the state is new but the log is signed, or the state records a log whose directory is empty */
export function requireStateAndLog(
  config: Directories,
  known: { readonly hasLogKey: boolean; readonly signedSize: number },
): void {
  const {
    state,
    audit: { directory },
  } = config;
  const has = (name: string): boolean => existsSync(join(directory, name));
  if (!known.hasLogKey && has(CHECKPOINT)) {
    throw new StateError(
      `the state in ${state} has no key for the signed audit log in ${directory}, so the log was not checked. Correct \`state\` or \`audit.key\` in lastmile.yaml. If the state is lost, move this one away and run ${restoreState(config)}`,
    );
  }
  if (known.signedSize > 0 && ![CHECKPOINT, TREE_HEAD, 'tile'].some(has)) {
    throw new StateError(
      `the audit log is missing: ${directory} contains none, but the state records ${known.signedSize} signed entries. Mount the log's volume, or correct \`audit.directory\` in lastmile.yaml. If the log is lost, ${restoreLog(config)}`,
    );
  }
}

/** @throws StateError if `data_id` pins another directory than this one */
export function requirePinnedData(config: DataSettings): void {
  const mismatch = dataIdMismatch(config);
  if (mismatch !== undefined) throw new StateError(mismatch);
}

/** Call this before creating `state.db`, so that a crash cannot make a new state look established. */
export async function markIfNew(state: string): Promise<void> {
  if (!hasState(state)) await replaceFile(statePath(state, 'newStateMarker'), '');
}

/** Returns the directory's ID, or undefined if it has none and the disk is full. @throws StateError unless it is the pinned one */
export async function openDataId(config: DataSettings, log: Log): Promise<string | undefined> {
  requirePinnedData(config);
  try {
    return await assignDataId(config);
  } catch (error) {
    log('warn', 'cannot give the state directory an ID', { error: String(error) });
    return undefined;
  }
}

/** Only an origin that the cluster has never seen may start without its pinned data. @throws StateError */
export async function checkArrival(config: DataSettings, audit: Sequencer, arrival: Arrival): Promise<void> {
  if (arrival === 'reuses') return await recordEarlierLog(audit);
  if (arrival !== 'joins') requirePinnedData(config);
  const marker = statePath(config.state, 'newStateMarker');
  if (arrival === 'founds') return;
  if (arrival === 'returns' && isPinnedByCluster(config)) {
    throw new StateError(
      `the broker's data is missing: the cluster already knows ${audit.origin}, but ${config.state} is new. Mount the data volume, or ${REPLACE_MEMBER}`,
    );
  }
  const before = await readHistory(audit);
  if (before !== undefined) await appendHistory(audit, { ...before, onlyLog: true });
  else if (arrival === 'returns' && existsSync(marker)) {
    const why = `the cluster already knows ${audit.origin}`;
    await appendHistory(audit, { history: 'missing', why, epochs: [], onlyLog: true });
  }
  await assignDataId(config);
  await rm(marker, { force: true });
}

/** Raises no alert, because this broker has lost nothing. Answers about earlier times still have a gap. */
async function recordEarlierLog(audit: Sequencer): Promise<void> {
  if ((await readHistory(audit)) !== undefined) return;
  const why = `a member of an earlier cluster also had the origin ${audit.origin}`;
  await appendHistory(audit, { history: 'discarded', why, epochs: [], onlyLog: true });
}

/** Rejects a `data_id` that would stop the next start. */
export function dataIdChanges(id: string | undefined): ReloadableComponent {
  return {
    objections: async ({ dataId = id }) =>
      dataId === id
        ? []
        : [`data_id is ${dataId}, but the ID of this broker's data is ${id ?? 'not stored'}`],
    prepare: async () => undefined,
  };
}
