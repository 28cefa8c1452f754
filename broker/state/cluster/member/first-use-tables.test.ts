// @module-tag heavy

/** A table that is created at first use, in the journal and in snapshots. */

import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest';
import {
  acceptedIn,
  acceptReads,
  cancel,
  READS,
  SCHEDULED_AT,
  schedule,
  schemaOf,
} from '../../../../test/fakes/cluster/accepted-reads.ts';
import { addCapability } from '../../../../test/fakes/cluster/example-capability.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../../test/fakes/cluster/memory-cluster.ts';
import { announceCapabilities, membersWithout } from '../../capabilities/members.ts';
import { FIRST_USE_TABLES } from '../../sqlite/first-use-tables.ts';
import { AcceptedReadRows } from '../../tables/accepted-read-rows.ts';
import { SHARED_PORTS } from '../ports.ts';
import { Replica } from '../replica.ts';

let all: MemoryCluster;
let a: MemoryMember;
let b: MemoryMember;

/** Treats the table as one that the previous release lacks. */
function gateTable(): void {
  const capability = addCapability('example');
  FIRST_USE_TABLES.key_accepted_read.capability = 'example';
  onTestFinished(() => {
    FIRST_USE_TABLES.key_accepted_read.capability = undefined;
    capability[Symbol.dispose]();
  });
}

beforeEach(async () => {
  gateTable();
  all = new MemoryCluster(['a', 'b']);
  [a, b] = (await all.startAll()) as [MemoryMember, MemoryMember];
  await schedule(a.store);
  await b.cluster.catchUp();
});
afterEach(() => all[Symbol.asyncDispose]());

async function upgradeAndAccept(): Promise<void> {
  announceCapabilities(b.cluster);
  b.cluster.announce();
  await once(a, () => membersWithout(a.cluster, 'example').length === 0);
  await acceptReads(a.store);
  await b.cluster.catchUp();
}

const currentSnapshot = () => once(a, () => all.database.content.snapshot?.version === a.cluster.version);

function expectProtected({ store }: MemoryMember): void {
  expect(() => new AcceptedReadRows(store).put('k', 1, SCHEDULED_AT, READS)).toThrow('only their journal');
}

test('every port that writes a first-use table declares it', () => {
  for (const { Rows, firstUseTable } of Object.values(SHARED_PORTS)) {
    expect(firstUseTable, Rows.name).toBe(/changeTable\(['"](\w+)/.exec(String(Rows))?.[1]);
  }
});

test('no record creates the table while a running or stopped member has not announced its capability', async () => {
  const { version } = a.cluster;
  const refusal = { reason: 'CONFLICT', message: expect.stringContaining('upgrade and start b') };
  await expect(acceptReads(a.store)).rejects.toMatchObject(refusal);
  await all.stop(b);
  await a.cluster.catchUp();
  await expect(acceptReads(a.store)).rejects.toMatchObject(refusal);
  expect(a.cluster.version).toBe(version);
});

test('every member creates, drops and recreates the table from the journal, and in no other way', async () => {
  const before = schemaOf(b.store);
  expectProtected(b);
  await upgradeAndAccept();
  expect(acceptedIn(b.store)).toEqual(READS);
  expectProtected(b);
  const inUse = schemaOf(a.store);
  await cancel(b.store);
  expect(schemaOf(b.store)).toEqual(before);

  await all.stop(b);
  await schedule(a.store, 'other');
  await acceptReads(a.store, 'other');
  b = await all.start('b', { store: b.store });
  expect(acceptedIn(b.store, 'other')).toEqual(READS);
  expect(schemaOf(b.store)).toEqual(inUse);
});

test('a new member gets the table from a snapshot, and delays no write before it announces the capability', async () => {
  await upgradeAndAccept();
  await currentSnapshot();
  await all.stop(b);
  b = await all.start('b');
  expect(acceptedIn(b.store)).toEqual(READS);
  expect(schemaOf(b.store)).toEqual(schemaOf(a.store));
  await once(a, () => membersWithout(a.cluster, 'example').length === 1);
  await acceptReads(a.store);
});

test('a reverted member loses the table when it installs a snapshot without it', async () => {
  await upgradeAndAccept();
  await currentSnapshot();
  const reverted = b.store;
  await all.stop(b);
  b = await all.start('b');
  await cancel(a.store);
  await once(a, () => all.database.content.base.version === a.cluster.version);
  await all.stop(b);
  expect(acceptedIn(reverted)).toEqual(READS);
  await all.start('b', { store: reverted });
  expect(schemaOf(reverted)).toEqual(schemaOf(a.store));
});

test('a member that leaves keeps the table, and shares it with the cluster that it founds', async () => {
  await upgradeAndAccept();
  await all.stop(b);
  new Replica(b.store).leave();
  new AcceptedReadRows(b.store).put('k', 1, SCHEDULED_AT, READS.slice(1));
  await using next = new MemoryCluster(['b', 'c']);
  expectProtected(await next.start('b', { store: b.store }));
  expect(acceptedIn((await next.start('c')).store)).toEqual(READS.slice(1));
});
