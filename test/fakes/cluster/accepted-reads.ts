/** A version that awaits destruction with accepted reads, which are the rows of a first-use table. */

import type { StateStore } from '../../../broker/state/sqlite/database.ts';
import { portOf } from '../../../broker/state/sqlite/port.ts';
import { type AcceptedRead, AcceptedReadRows } from '../../../broker/state/tables/accepted-read-rows.ts';
import { KeyRows } from '../../../broker/state/tables/key-rows.ts';
import { keyRow } from './absences.ts';

export const SCHEDULED_AT: string = keyRow('k', '').stateSince;
export const READS: readonly AcceptedRead[] = [
  { origin: 'a', leaf: 7 },
  { origin: 'b', leaf: 3 },
];

export function schedule(store: StateStore, key = 'k'): Promise<void> {
  return portOf(KeyRows, store).insert(keyRow(key, 'destroy-scheduled'));
}

export function acceptReads(store: StateStore, key = 'k'): Promise<void> {
  return portOf(AcceptedReadRows, store).put(key, 1, SCHEDULED_AT, READS);
}

export function cancel(store: StateStore, key = 'k'): Promise<boolean> {
  const change = { version: 1, from: 'destroy-scheduled', to: 'deactivated' };
  return portOf(KeyRows, store).changeStates(key, [change], 'later');
}

export function acceptedIn(store: StateStore, key = 'k'): readonly AcceptedRead[] {
  return new AcceptedReadRows(store).of(key, 1, SCHEDULED_AT);
}

/** Returns the schema's number, and its tables, indexes and triggers. */
export function schemaOf(store: StateStore): { number: number; names: unknown[] } {
  const rows = store.sql('SELECT name FROM sqlite_schema ORDER BY name').all();
  return {
    number: Number(store.sql('PRAGMA user_version').get()?.['user_version']),
    names: rows.map(({ name }) => name),
  };
}
