/** A later build, which has only appended migrations, opens the states, snapshot and backup with schemas 40 and 41. */

import { createReadStream, rmSync } from 'node:fs';
import { join } from 'node:path';
import { createGzip } from 'node:zlib';
import { expect, it, onTestFinished, vi } from 'vitest';
import { headerOf } from '../../../broker/common/fs/database-identity.ts';
import { claimLogFormat } from '../../../broker/server/upgrade/log-format.ts';
import { rollbackBlocker } from '../../../broker/server/upgrade/rollback.ts';
import { Replica } from '../../../broker/state/cluster/replica.ts';
import {
  installSnapshot,
  SnapshotContent,
  takeSnapshot,
} from '../../../broker/state/cluster/snapshot-file.ts';
import { openState } from '../../../broker/state/open-state.ts';
import { STATE_SCHEMA, StateStore } from '../../../broker/state/sqlite/database.ts';
import { FIRST_USE_TABLES } from '../../../broker/state/sqlite/first-use-tables.ts';
import { MIGRATIONS } from '../../../broker/state/sqlite/migrations.ts';
import { MemberRows } from '../../../broker/state/tables/member-rows.ts';
import { useSources } from '../../fakes/runner/test-build.ts';
import { lastmileIn } from './audit-checks.ts';
import { originOf } from './pools-and-members.ts';
import { unpackInstance } from './stored-instance.ts';

vi.mock('../../../broker/state/sqlite/migrations.ts', async (original) => ({
  MIGRATIONS: [
    ...(await original()).MIGRATIONS,
    'CREATE TABLE later (a TEXT) STRICT;',
    { ifSwitchedOver: 'ALTER TABLE cluster_member ADD COLUMN later TEXT;' },
  ],
}));
// Commands run from the sources, because the bundled build lacks these migrations.
useSources();

// The schema skips 41, which means 40 migrations and switched over.
const UNSWITCHED = {
  schema: MIGRATIONS.length + 1,
  hasTable: true,
  hasColumn: false,
  isSwitchedOver: false,
  removed: [],
};
const SWITCHED = { ...UNSWITCHED, hasColumn: true, isSwitchedOver: true };
const CLUSTER = { ...SWITCHED, removed: [originOf('lost'), originOf('retired')] };

function summary(store: StateStore) {
  const finds = (query: string) => store.sql(query).get() !== undefined;
  return {
    schema: store.sql('PRAGMA user_version').get().user_version,
    hasTable: finds("SELECT 1 FROM sqlite_schema WHERE name = 'later'"),
    hasColumn: finds("SELECT 1 FROM pragma_table_info('cluster_member') WHERE name = 'later'"),
    isSwitchedOver: store.isSwitchedOver,
    removed: new MemberRows(store)
      .all()
      .filter(({ removal }) => removal !== undefined)
      .map(({ origin }) => origin),
  };
}

async function unpack(name: string) {
  const stored = await unpackInstance(name);
  onTestFinished(() => rmSync(stored.parent, { recursive: true }));
  return {
    ...stored,
    state: join(stored.directory, 'state'),
    file: join(stored.directory, 'state/state.db'),
  };
}

function closedLater(store: StateStore): StateStore {
  onTestFinished(() => store.close());
  return store;
}

it.each([
  ['dfc593d1', 40, UNSWITCHED],
  ['dfc593d1-cluster', 41, CLUSTER],
])('migrates the state %s once, and keeps a copy with schema %i', async (name, schema, expected) => {
  const { state } = await unpack(name);
  const copies: string[] = [];
  for (const start of ['first', 'second']) {
    const store = closedLater(await openState(state, (copy) => copies.push(copy)));
    expect(summary(store), start).toEqual(expected);
    store.close();
  }
  expect(copies.map((copy) => headerOf(copy).userVersion)).toEqual([schema]);
});

it('migrates a state that has a first-use table, and keeps a copy', async () => {
  const { state, file } = await unpack('dfc593d1');
  const earlier = closedLater(new StateStore(file, 'as it is'));
  earlier.sql(FIRST_USE_TABLES.key_accepted_read.sql).run();
  earlier.sql('PRAGMA user_version = 10040').run();
  earlier.close();
  expect(summary(closedLater(await openState(state)))).toEqual({
    ...UNSWITCHED,
    schema: 10_000 + UNSWITCHED.schema,
  });
  expect(headerOf(join(state, 'state.schema-40.db')).userVersion).toBe(10_040);
});

it('switches a migrated state over, to the tables of one that switched over first', async () => {
  const { file } = await unpack('94853043-cluster');
  const store = closedLater(new StateStore(file));
  expect(summary(store)).toEqual(UNSWITCHED);
  store.switchOver();
  store.switchTo(file);
  expect(summary(store)).toEqual(SWITCHED);
});

it.each(['the release', 'the later build'])(
  'installs a switched snapshot with the schema of %s in a new member',
  async (writer) => {
    const { parent, file } = await unpack('dfc593d1-cluster');
    const scratch = join(parent, 'snapshot');
    await using content = new SnapshotContent(scratch);
    if (writer === 'the release') await content.write(createReadStream(file).pipe(createGzip()));
    const founder = new Replica(closedLater(new StateStore(file)));
    if (writer !== 'the release') await takeSnapshot(founder, scratch, content);

    const store = closedLater(new StateStore(join(parent, 'joiner.db')));
    const snapshot = { cluster: 'fixture', position: founder.position, content, reader: originOf('joiner') };
    await installSnapshot(new Replica(store), scratch, snapshot);
    expect(summary(store)).toEqual(CLUSTER);
  },
);

it("restores the release's backup, and verifies one of its own", async () => {
  const stored = await unpack('dfc593d1');
  rmSync(stored.state, { recursive: true });
  await lastmileIn(stored, 'restore backup --keep-log --reason test');
  const store = closedLater(await openState(stored.state));
  expect(summary(store)).toEqual(UNSWITCHED);
  store.close();
  await lastmileIn(stored, 'backup create later --stopped');
  await lastmileIn(stored, 'backup verify later');
  expect(headerOf(join(stored.parent, 'later/state/state.db')).userVersion).toBe(UNSWITCHED.schema);
});

it('offers no live rollback to a build that lacks the migrations', async () => {
  const { directory, state } = await unpack('dfc593d1-cluster');
  const offer = { logDirectory: join(directory, 'audit'), stateDirectory: state };
  await claimLogFormat(offer.logDirectory);
  expect(await rollbackBlocker({ ...offer, stateSchema: 40 })).toContain('state.schema-40.db');
  expect(await rollbackBlocker({ ...offer, stateSchema: STATE_SCHEMA })).toBe('');
});
