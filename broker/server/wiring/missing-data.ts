/** Distinguishes a missing state or log directory, such as an unmounted volume, from a tampered log. */

import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { CHECKPOINT, TREE_HEAD } from '../../audit/publish/publisher.ts';
import { lastmile } from '../../common/command-hint.ts';
import { StateError } from '../../state/sqlite/database.ts';
import { RESTORE_MARKER, requireOwnLog } from '../recovery/restored.ts';

interface Directories {
  readonly state: string;
  readonly audit: { readonly directory: string };
}

const RESTORE_STATE = `${lastmile`restore BACKUP --keep-log --reason '…'`}. Without a backup, set a new audit.origin and audit.directory, and import the keys again`;

/**
 * Call this before opening `state.db`, which would create one in the directory that `restore` needs empty.
 * @throws StateError if there is a signed log and no state
 */
export function requireState({ state, audit: { directory } }: Directories): void {
  const file = join(state, 'state.db');
  if (!existsSync(join(directory, CHECKPOINT)) || existsSync(join(state, RESTORE_MARKER))) return;
  if (existsSync(file) && statSync(file).size > 0) return;
  requireOwnLog(directory);
  throw new StateError(
    `the state is missing: cannot find data in ${file}, but ${directory} contains a signed audit log, which was not checked or changed. Mount the state's volume, or correct \`state\` in lastmile.yaml. If the state is lost, empty its directory and run ${RESTORE_STATE}`,
  );
}

/** @throws StateError if the state is new but the log is signed, or the state records a log whose directory is empty */
export function requireStateAndLog(
  { state, audit: { directory } }: Directories,
  known: { readonly hasLogKey: boolean; readonly signedSize: number },
): void {
  const has = (name: string): boolean => existsSync(join(directory, name));
  if (!known.hasLogKey && has(CHECKPOINT))
    throw new StateError(
      `the state in ${state} has no key for the signed audit log in ${directory}, so the log was not checked. Correct \`state\` or \`audit.key\` in lastmile.yaml. If the state is lost, move this one away and run ${RESTORE_STATE}`,
    );
  if (known.signedSize > 0 && ![CHECKPOINT, TREE_HEAD, 'tile'].some(has))
    throw new StateError(
      `the audit log is missing: ${directory} contains none, but the state records ${known.signedSize} signed entries. Mount the log's volume, or correct \`audit.directory\` in lastmile.yaml. If the log is lost, move the state to DIR, empty both directories and run ${lastmile`restore BACKUP --state DIR --reason '…'`}`,
    );
}
