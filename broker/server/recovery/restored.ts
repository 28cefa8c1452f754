/** Runs the startup checks related to backups and restores, and carries totals over from a restored log. */

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { TREE_HEAD } from '../../audit/publish/publisher.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { parseTreeHead } from '../../audit/tlog/checkpoint.ts';
import { commandName } from '../../base/command-hint.ts';
import { statePath } from '../../common/state-files/names.ts';
import { StateError, type StateStore } from '../../state/sqlite/database.ts';
import { LogRows } from '../../state/tables/log-rows.ts';
import { RestoreRows } from '../../state/tables/restore-rows.ts';
import type { LastmileConfig } from '../config/config.ts';

/** Marker file in a backup's log directory. */
export const BACKUP_LOG_MARKER = 'backup';
/** A log created by a restore has this entry near its start. */
export const RESTORE_ENTRY = { kind: 'log', operation: 'log.restore' } as const;

/** Call this before appending. @throws StateError if appending would fork the history of this origin */
export function requireWritableLog(config: Pick<LastmileConfig, 'audit' | 'state'>, store: StateStore): void {
  if (existsSync(statePath(config.state, 'restoreMarker'))) {
    throw new StateError(
      `a restore into ${config.state} did not finish: run the same ${commandName('restore')} again`,
    );
  }
  requireOwnLog(config.audit.directory);
  const restores = new RestoreRows(store);
  if (restores.hasEnded(config.audit.origin))
    throw new StateError(
      `the log ${config.audit.origin} was replaced by a restore: set audit.origin to ${restores.last()?.origin} in lastmile.yaml`,
    );
  requireSameOrigin(config.audit, new LogRows(store));
}

/** Tells an edited `audit.origin` from a damaged log. */
function requireSameOrigin({ origin, directory }: LastmileConfig['audit'], rows: LogRows): void {
  const found = originIn(directory);
  if (found === undefined || found === origin) return;
  // The state agrees with the setting, so it is the log that has changed.
  if (rows.signedTree(origin) !== undefined) return;
  throw new StateError(
    `audit.origin is ${origin}, but the log in ${directory} has the origin ${found}, which cannot change: set audit.origin back to ${found} in lastmile.yaml, or correct audit.directory if this is another broker's log`,
  );
}

function originIn(directory: string): string | undefined {
  try {
    return parseTreeHead(readFileSync(join(directory, TREE_HEAD), 'utf8')).origin;
  } catch {
    // Opening the log reports a missing or damaged file.
    return undefined;
  }
}

export function requireOwnLog(directory: string): void {
  if (existsSync(join(directory, BACKUP_LOG_MARKER)))
    throw new StateError(
      `the log in ${directory} is from a backup, and continuing it would sign a second history: remove the copy, and see ${commandName('restore')}`,
    );
}

/** Inherits the totals of earlier logs. @throws StateError if the state predates the restore that created this log */
export async function resumeAfterRestore(store: StateStore, audit: Sequencer): Promise<void> {
  const last = new RestoreRows(store).last();
  if (last !== undefined) audit.reader.inherit(JSON.parse(last.sums));
  if (last?.origin === audit.origin || audit.failure !== undefined) return;
  if ((await audit.reader.query({ ...RESTORE_ENTRY, limit: 1 })).length > 0) {
    throw new StateError(
      `a restore created the log ${audit.origin}, and this state predates it: move the state away, and restore a later backup using ${commandName('restore --keep-log')}`,
    );
  }
}
