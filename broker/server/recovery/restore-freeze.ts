/**
 * Keeps a recovered broker from serving workloads before an operator has repeated the restrictions that were lost.
 * The hold is a freeze, so it is audited, replicated, backed up and lifted as any other.
 */

import { lastmileLine } from '../../base/command-hint.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import { ALL_AFTER_RESTORE, type Freezes } from '../../state/freezes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { type FreezeRow, FreezeRows } from '../../state/tables/freeze-rows.ts';

/** @param at RFC 3339 */
export function freezeAllRules(store: StateStore, at: string): FreezeRow {
  const reason = 'freezes and revocations may have been lost';
  const row = { kind: 'rule', subject: ALL_AFTER_RESTORE, reason, by: 'lastmile', since: at };
  new FreezeRows(store).put(row);
  return row;
}

export function restoreFreezeAlarms(freezes: Pick<Freezes, 'rules'>): Alarm[] {
  if (!freezes.rules.has(ALL_AFTER_RESTORE)) return [];
  return [
    alarm('restore-unconfirmed', {
      summary: 'the restored state may lack freezes and revocations, so every workload is refused',
      remedy: [
        {
          page: 'docs/runbooks/machine-lost.md#3-repeat-lost-changes',
          note: 'repeat the freezes, revocations and policy changes that were lost',
        },
        { command: lastmileLine`unfreeze rule ${ALL_AFTER_RESTORE} --reason '…'` },
      ],
    }),
  ];
}
