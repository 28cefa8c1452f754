import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import {
  acceptedIn,
  acceptReads,
  cancel,
  READS,
  SCHEDULED_AT,
  schedule,
  schemaOf,
} from '../../../test/fakes/cluster/accepted-reads.ts';
import { AcceptedReadRows } from '../tables/accepted-read-rows.ts';
import { MAX_STATE_SCHEMA, STATE_SCHEMA, StateStore } from './database.ts';
import { FIRST_USE_TABLE_NAMES } from './first-use-tables.ts';
import { joinSchema } from './schema-number.ts';

let opened: DisposableStack;
let file: string;
let store: StateStore;
beforeEach(async () => {
  opened = new DisposableStack();
  file = join(opened.use(mkdtempDisposableSync(join(tmpdir(), 'lastmile-first-use-'))).path, 'state.db');
  store = opened.adopt(new StateStore(file), (open) => open.close());
  await schedule(store);
});
afterEach(() => opened.dispose());

it('has the table and a higher schema number from the first row until the last one is gone', async () => {
  const before = schemaOf(store);
  await schedule(store, 'other');
  await acceptReads(store);
  await acceptReads(store, 'other');
  await cancel(store, 'other');
  store.switchTo(file);
  expect(acceptedIn(store)).toEqual(READS);
  expect(schemaOf(store).number).toBe(10_000 + STATE_SCHEMA);
  await cancel(store);
  expect(schemaOf(store)).toEqual(before);
});

it('creates no table for a read, an empty write or a failed write', () => {
  const before = schemaOf(store);
  const rows = new AcceptedReadRows(store);
  expect(acceptedIn(store)).toEqual([]);
  rows.put('k', 1, SCHEDULED_AT, []);
  expect(() => rows.put('k', 1, SCHEDULED_AT, [...READS, ...READS])).toThrow('UNIQUE');
  expect(schemaOf(store)).toEqual(before);
});

it('keeps both the table and the switch-over in the schema number', async () => {
  await acceptReads(store);
  store.switchOver();
  expect(schemaOf(store).number).toBe(10_000 + MAX_STATE_SCHEMA);
  await cancel(store);
  expect(schemaOf(store).number).toBe(MAX_STATE_SCHEMA);
});

it.each([
  ['table', { base: STATE_SCHEMA, newestTable: FIRST_USE_TABLE_NAMES.length + 1 }],
  ['migration', { base: MAX_STATE_SCHEMA + 1, newestTable: 1 }],
])("refuses a state with a later release's %s", (_, parts) => {
  store.sql(`PRAGMA user_version = ${joinSchema(parts)}`).run();
  expect(() => store.switchTo(file)).toThrow('written by a newer version');
});
