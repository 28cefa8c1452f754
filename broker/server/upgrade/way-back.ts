/** Whether the build that is being replaced can still read the state and the log once this one has written them. */

import { stateCopyPath } from '../../state/open-state.ts';
import { STATE_SCHEMA } from '../../state/sqlite/database.ts';
import { checkLogFormat } from './log-format.ts';
import type { Offer } from './messages.ts';

type Offered = Pick<Offer, 'stateSchema' | 'stateDirectory' | 'logDirectory'>;

/** Where an upgrade that changes the schema leaves the state as it was. */
export function earlierStateOf({ stateDirectory, stateSchema }: Offered): string {
  return stateCopyPath(stateDirectory, stateSchema);
}

/**
 * To be asked before this build has the lock, while the log's format is still that of the other.
 *
 * @returns for an operator, with what is left to do; empty: a roll-back works
 * @throws AuditError when this build cannot read the log
 */
export async function whyNoWayBack(offer: Offered): Promise<string> {
  if (!(await checkLogFormat(offer.logDirectory)))
    return 'the build before cannot read the log any more, which has a newer format: stay on this build or a later one';
  if (offer.stateSchema < STATE_SCHEMA)
    return `the build before cannot read the state any more: it takes a stop, and ${earlierStateOf(offer)} in the place of state.db (deploy/upgrade.md)`;
  return '';
}
