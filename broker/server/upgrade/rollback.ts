/** Determines whether the previous build can still read the state and the audit log after this one writes them. */

import { stateCopyPath } from '../../state/open-state.ts';
import { STATE_SCHEMA } from '../../state/sqlite/database.ts';
import { checkLogFormat } from './log-format.ts';
import type { Offer } from './messages.ts';

type Offered = Pick<Offer, 'stateSchema' | 'stateDirectory' | 'logDirectory'>;

/** Returns the path at which a schema-changing upgrade saves the unmigrated state. */
export function preMigrationStatePath({ stateDirectory, stateSchema }: Offered): string {
  return stateCopyPath(stateDirectory, stateSchema);
}

/**
 * Call this before taking the lock, while the log's `format` file is still the previous build's. Returns an empty
 * string if a rollback is possible. @throws AuditError if this build cannot read the log
 */
export async function rollbackBlocker(offer: Offered): Promise<string> {
  if (!(await checkLogFormat(offer.logDirectory)))
    return 'the previous build cannot read the log, which now has a newer format: stay on this build or a later one';
  if (offer.stateSchema < STATE_SCHEMA)
    return `the previous build cannot read the state any more: to roll back, stop the broker and replace state.db with ${preMigrationStatePath(offer)} (docs/guides/upgrade.md)`;
  return '';
}
