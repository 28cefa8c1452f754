/** What a broker looks at and takes over because of backups and restores. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Sequencer } from '../../audit/sequencer.ts';
import { commandName, lastmile } from '../../common/command-hint.ts';
import { StateError, type StateStore } from '../../state/sqlite/database.ts';
import { RestoreRows } from '../../state/tables/restore-rows.ts';
import type { LastmileConfig } from '../config/config.ts';

/** In the state's directory, from a restore's first write to its last. Where a log is being made, it holds its origin, a line break and its path. */
export const RESTORING = 'restoring';
/** In the log's directory of a backup. */
export const OF_BACKUP = 'backup';
/** The first entries of a log that a restore began have this one among them. */
export const RESTORE_ENTRY = { kind: 'log', operation: 'log.restore' } as const;
const NAMED_KEYS = 5;

/** For whoever is about to append to the log. @throws StateError where that would sign a second history of its origin */
export function requireWritableLog(config: Pick<LastmileConfig, 'audit' | 'state'>, store: StateStore): void {
  if (existsSync(join(config.state, RESTORING)))
    throw new StateError(
      `a restore into ${config.state} has not ended: run the same ${commandName('restore')} again`,
    );
  requireOwnLog(config.audit.directory);
  const restores = new RestoreRows(store);
  if (restores.hasEnded(config.audit.origin))
    throw new StateError(
      `the log ${config.audit.origin} has ended with a restore: set audit.origin to ${restores.last()?.origin} in lastmile.yaml`,
    );
}

/** @throws StateError */
export function requireOwnLog(directory: string): void {
  if (existsSync(join(directory, OF_BACKUP)))
    throw new StateError(
      `the log in ${directory} is from a backup, and to go on with it would sign a second history: remove the copy, and see ${commandName('restore')}`,
    );
}

/** Has the log count what earlier ones did. @throws StateError for a state from before the restore that began this log */
export async function goOnFromRestore(store: StateStore, audit: Sequencer): Promise<void> {
  const last = new RestoreRows(store).last();
  if (last !== undefined) audit.reader.inherit(JSON.parse(last.sums));
  if (last?.origin === audit.origin || audit.failure !== undefined) return;
  if ((await audit.reader.query({ ...RESTORE_ENTRY, limit: 1 })).length > 0)
    throw new StateError(
      `a restore began the log ${audit.origin}, and this state is from before it: move the state away, and take that of a later backup by ${commandName('restore')} with --keep-log`,
    );
}

/** For `status`. */
export function restoreWarnings(store: StateStore): readonly string[] {
  const restores = new RestoreRows(store);
  const keys = restores.last() === undefined ? [] : restores.keysToRotate();
  if (keys.length === 0) return [];
  const more = keys.length > NAMED_KEYS ? ` and ${keys.length - NAMED_KEYS} more` : '';
  return [
    `since the restore nothing is encrypted with ${keys.slice(0, NAMED_KEYS).join(', ')}${more}: ${lastmile`rotate start algorithm=A256GCM --reason '…'`}`,
  ];
}
