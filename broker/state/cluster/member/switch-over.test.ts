// @module-tag heavy

/** A member appends the switch-over to a journal that lacks it. */

import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { MemoryCluster, once } from '../../../../test/fakes/cluster/memory-cluster.ts';
import { oldReplica } from '../../../../test/fakes/cluster/old-journal.ts';
import { portOf } from '../../sqlite/port.ts';
import { GapRows } from '../../tables/gap-rows.ts';
import { Replica } from '../replica.ts';

const GAP = { origin: 'a', since: '2026', until: '2027', by: 'alice', at: '2027', leaf: 1, reason: 'drill' };

let all: MemoryCluster;
beforeEach(() => {
  all = new MemoryCluster();
});
afterEach(() => all[Symbol.asyncDispose]());

const switchOvers = () =>
  all.database.content.records.filter(({ body }) => Buffer.from(body).includes('switchOver'));

function startCutOff(origin: string, more = {}) {
  const journal = all.database.connect();
  journal.isCut = true;
  return all.start(origin, { store: oldReplica(), journal, ...more });
}

test('the first member appends it, which protects the new tables and reaches the snapshot', async () => {
  const a = await all.start('a', { store: oldReplica() });
  await a.cluster.catchUp();
  expect(() => a.store.sql("INSERT INTO cluster_member VALUES (1, 'x', '', '', NULL, 1)").run()).toThrow(
    'only their journal changes it',
  );
  await once(a, () => all.database.content.snapshot?.version === a.cluster.version);
  await all.stop(a);
  await (await all.start('a', { store: a.store })).cluster.catchUp();
  const joiner = await all.start('b');
  expect([joiner.store.isSwitchedOver, switchOvers().length]).toEqual([true, 1]);
});

test('a cluster that this build founds needs none', async () => {
  const members = await all.startAll();
  expect([members.every(({ store }) => store.isSwitchedOver), switchOvers()]).toEqual([true, []]);
});

test('members start during an outage, and may all append it afterwards', async () => {
  const members = [await startCutOff('a'), await startCutOff('b')];
  expect(members.map(({ store }) => store.isSwitchedOver)).toEqual([false, false]);
  // It is no restriction, so no alarm may count it as one.
  expect(members.map(({ cluster }) => cluster.unsentCount)).toEqual([0, 0]);
  for (const { line } of members) line.isCut = false;
  for (const member of members) await once(member, () => new Replica(member.store).unsent().length === 0);
  await portOf(GapRows, members[0].store).accept({ gap: GAP });
  await members[1].cluster.catchUp();
  expect([new GapRows(members[1].store).all(), switchOvers().length]).toEqual([[GAP], 2]);
});

test('it is audited and logged once, before it is queued', async () => {
  const store = oldReplica();
  const onSwitchOver = vi.fn().mockRejectedValueOnce(new Error('the audit log is full'));
  await expect(startCutOff('a', { store, onSwitchOver })).rejects.toThrow('the audit log is full');
  expect(new Replica(store).unsent()).toEqual([]);
  const a = await startCutOff('a', { store, onSwitchOver });
  expect(a.logged).toContain('switching the cluster over to the current journal format');
  await all.stop(a);
  await startCutOff('a', { store, onSwitchOver });
  expect(onSwitchOver).toHaveBeenCalledTimes(2);
});

test('it precedes the first write after an outage', async () => {
  const a = await startCutOff('a');
  const accepted = Promise.withResolvers();
  using _ = a.cluster.watch(() => {
    if (a.cluster.obstacle === undefined) accepted.resolve(portOf(GapRows, a.store).accept({ gap: GAP }));
  });
  a.line.isCut = false;
  await accepted.promise;
  expect(new GapRows(a.store).all()).toEqual([GAP]);
});

test('it waits for a rollback recovery, and `go-on` appends it before the absences', async () => {
  const store = oldReplica();
  const replica = new Replica(store);
  replica.remember({ ...replica.remembered(), isInDoubt: true });
  const a = await all.start('a', { store });
  expect([a.cluster.awaited(), store.isSwitchedOver]).toEqual([['b', 'c'], false]);
  await a.cluster.goOnWithout(['b', 'c'], [], [{ counter: 'hourly', forMs: 3_600_000 }]);
  expect(a.cluster.absences()).toMatchObject([{ origin: 'b' }, { origin: 'c' }]);
  expect([a.cluster.obstacle, replica.unsent()]).toEqual([undefined, []]);
});
