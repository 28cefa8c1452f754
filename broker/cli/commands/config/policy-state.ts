/** Reads what a start needs from the state to judge a policy. A running broker locks the database, so this opens a private copy. */

import { copyFile, mkdtempDisposable, open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { CountHistory } from '../../../../policy/load/counts.ts';
import { statePath } from '../../../common/state-files/names.ts';
import { isClusteredState } from '../../../state/cluster/is-clustered.ts';
import { StateError, StateStore } from '../../../state/sqlite/database.ts';
import { CountHistoryRows } from '../../../state/tables/count-history.ts';
import { KeyRows } from '../../../state/tables/key-rows.ts';
import { type KnownPolicy, PolicyRows } from '../../../state/tables/policy-rows.ts';

export interface PolicyState {
  readonly isClustered: boolean;
  readonly active?: KnownPolicy | undefined;
  readonly counts?: CountHistory;
  readonly knownKeys?: readonly string[];
}

const MAX_COPIES = 5;
/** The header has the salts, which change whenever SQLite starts the log over (sqlite.org/fileformat.html#walformat). */
const WAL_HEADER_BYTES = 32;

/** @throws StateError, or a system error */
export async function readPolicyState(state: string): Promise<PolicyState> {
  for (let attempt = 0; attempt < MAX_COPIES; attempt++) {
    await using directory = await mkdtempDisposable(join(tmpdir(), 'lastmile-state-'));
    const copy = join(directory.path, 'state.db');
    if (await copyDatabase(statePath(state, 'database'), copy)) return readCopy(copy);
  }
  throw new StateError('the state changes faster than it can be copied');
}

/** Returns false if the copy may be torn. Until the log starts over, it has every page that a checkpoint rewrites. */
async function copyDatabase(file: string, copy: string): Promise<boolean> {
  const wal = `${file}-wal`;
  const before = await headerOf(wal);
  await copyFile(file, copy);
  if (before !== undefined) await copyFile(wal, `${copy}-wal`);
  return before === (await headerOf(wal));
}

/** Returns undefined if there is no write-ahead log, as after a clean stop. */
async function headerOf(wal: string): Promise<string | undefined> {
  try {
    await using handle = await open(wal);
    const { buffer } = await handle.read(Buffer.alloc(WAL_HEADER_BYTES));
    return buffer.toString('hex');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

function readCopy(copy: string): PolicyState {
  const store = new StateStore(copy);
  try {
    return {
      isClustered: isClusteredState(store),
      active: new PolicyRows(store).known().active,
      counts: new CountHistoryRows(store).history(Date.now()),
      knownKeys: [...new Set(new KeyRows(store).all().map(({ name }) => name))],
    };
  } finally {
    store.close();
  }
}
