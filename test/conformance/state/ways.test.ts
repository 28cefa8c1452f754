// @module-tag heavy

/** Runs each port's suite against local SQLite, SQLite behind an unreliable network, and a cluster journal. */

import { expect, test } from 'vitest';
import { LOCAL_TABLES } from '../../../broker/state/cluster/ports.ts';
import { StateStore } from '../../../broker/state/sqlite/database.ts';
import { FIRST_USE_TABLE_NAMES } from '../../../broker/state/sqlite/first-use-tables.ts';
import { awkward } from '../../fakes/cluster/awkward-store.ts';
import { MemoryDatabase } from '../../fakes/cluster/memory-journal.ts';
import { behindPorts, describeOwnStores, describeSharedStores, type Way } from './suites.ts';
import { throughJournal } from './through-journal.ts';

const open = () => new StateStore(':memory:');
const OWN_FILE: readonly Way[] = [
  { name: 'the broker’s own file', open, reach: (port) => port },
  { name: 'the same, late and out of order', open, reach: (port) => awkward(port) },
];

for (const way of OWN_FILE) {
  describeSharedStores(way);
  describeOwnStores(way);
}
describeSharedStores(throughJournal('a journal in memory', async () => new MemoryDatabase().connect()));

test('every state database table is either covered by a storage conformance test suite or listed as local to one broker', () => {
  const store = open();
  store.setFirstUseTables(FIRST_USE_TABLE_NAMES);
  const tables = store
    .sql("SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite_%'")
    .all()
    .map(({ name }) => String(name));
  const isWritten = (table: string) =>
    behindPorts.some((source) => new RegExp(`(INTO|UPDATE|FROM) ${table}\\b`).test(source));
  expect(tables.filter((table) => !isWritten(table) || Object.hasOwn(LOCAL_TABLES, table)).sort()).toEqual(
    // cluster_origin is replicated, and written with every record.
    [...Object.keys(LOCAL_TABLES).filter((table) => tables.includes(table)), 'cluster_origin'].sort(),
  );
});
