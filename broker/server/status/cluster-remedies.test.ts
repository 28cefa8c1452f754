// @module-tag heavy

/** Causes each obstacle in a cluster, and ends it as its alarm or its refusal to start says. */

import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { ABSENCE } from '../../../test/fakes/cluster/absences.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import {
  commandsOf,
  expectAlarm,
  expectRemedy,
  expectUsableStep,
} from '../../../test/fakes/monitoring/alarms.ts';
import { encodeCall } from '../../state/cluster/call.ts';
import { freshnessOf } from '../../state/cluster/freshness.ts';
import { HeartbeatSender, ownHeartbeat } from '../../state/cluster/member/heartbeat.ts';
import { Statements } from '../../state/cluster/member/statements.ts';
import { divergedRefusal, removedRefusal, revertedRefusal } from '../../state/cluster/remedies.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { startRefusalOf } from '../../state/start-refusal.ts';
import { AbsenceRows } from '../../state/tables/absence-rows.ts';
import { FreezeRows } from '../../state/tables/freeze-rows.ts';
import { repairsOf } from '../cluster/repairs.ts';
import { ClusterStatus } from './cluster-status.ts';

let all: MemoryCluster;
let a: MemoryMember;
let b: MemoryMember;
let c: MemoryMember;
beforeEach(async () => {
  all = new MemoryCluster();
  [a, b, c] = await all.startAll();
});
afterEach(() => all[Symbol.asyncDispose]());

const statuses = new WeakMap<object, ClusterStatus>();

function alarms({ cluster } = a) {
  if (!statuses.has(cluster)) {
    const freshness = freshnessOf(cluster, () => 3_600_000);
    const policy = () => ({ hash: '', allowRules: new Map() });
    statuses.set(cluster, new ClusterStatus({ cluster, freshness, policy, notServing: () => [] }));
  }
  return statuses.get(cluster).alarms();
}

const blockedBy = (cause) => once(a, () => a.cluster.obstacle?.cause === cause);
const unblocked = () => blockedBy(undefined);
const raised = (id: string) => once(a, () => alarms().some((one) => one.id === id));
const statementsOf = (origin: string) =>
  new Statements(origin, all.privateKeys.get(origin), () => all.members);
const freeze = ({ store }: MemoryMember) =>
  portOf(FreezeRows, store).put({ kind: 'key', subject: 'k', reason: '', by: '', since: '' });

/** Passes the members that the remedy's command names to the code behind `cluster go-on`. */
async function goOn(advice): Promise<void> {
  const [words] = commandsOf(advice);
  expect(words.slice(0, 2)).toEqual(['cluster', 'go-on']);
  expect(advice.remedy.find(({ command }) => command).when).toBeTypeOf('string');
  const origins = words.filter((_, index) => words[index - 1] === '--without');
  await repairsOf({ ...a, policyText: async () => Buffer.from('version: 1\nrules: []') }).goOnWithout(
    origins,
    false,
  );
  await unblocked();
}

test('a healthy cluster has no alarm, and has none again once a stopped member starts', async () => {
  expect(alarms()).toEqual([]);
  await all.stop(c);
  await once(a, () => a.cluster.peers().some(({ hasStopped }) => hasStopped));
  expect(alarms(), 'it may be a handover').toEqual([]);
  const peers = a.cluster.peers.bind(a.cluster);
  vi.spyOn(a.cluster, 'peers').mockImplementation(() =>
    peers().map((peer) => (peer.hasStopped ? { ...peer, silentMs: peer.silentMs + 30_000 } : peer)),
  );
  await expectAlarm('cluster-broker-stopping', alarms(c));
  await expectRemedy('cluster-member-stopped', alarms, async ({ about }) => {
    await all.start(about[0], { store: c.store });
    await once(a, () => alarms().length === 0);
  });
});

test('reconnecting ends the alarms of a broker that started without the database', async () => {
  await all.stop(a);
  const journal = all.database.connect();
  journal.isCut = true;
  a = await all.start('a', { store: a.store, journal });
  await expect(freeze(a)).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE' });
  const reconnect = () => {
    journal.isCut = false;
    return once(a, () => alarms().length === 0);
  };
  await expectRemedy('cluster-not-synchronised', alarms, () =>
    expectRemedy('cluster-restrictions-pending', alarms, () =>
      expectRemedy('cluster-database-unreachable', alarms, reconnect),
    ),
  );
});

test('a synchronous standby ends the alarms about replication', async () => {
  const connectStandby = () => {
    all.database.durability = 'synchronous';
    return once(a, () => alarms().length === 0);
  };
  all.database.durability = 'standby-away';
  await once(b, () => alarms(b).length > 0);
  await raised('cluster-member-blocked');
  await expectRemedy('cluster-member-blocked', alarms, () =>
    expectRemedy('cluster-standby-away', alarms, connectStandby),
  );
  all.database.durability = 'asynchronous';
  await blockedBy('asynchronous-standby');
  await expectRemedy('cluster-standby-asynchronous', alarms, async ({ summary, remedy }) => {
    expect(summary).toMatch(/only asynchronous standbys$/);
    expect(remedy).toMatchObject([
      { note: expect.stringMatching(/^make one/) },
      { setting: 'cluster.accept' },
    ]);
    await all.stop(a);
    a = await all.start('a', { store: a.store, acceptsLoss: () => true });
  });
  await expectRemedy('cluster-may-lose-spends', alarms, connectStandby);
});

test('a replica that cannot be written is not blamed on the database', async () => {
  const full = vi.spyOn(a.store, 'transaction').mockImplementation(() => {
    throw new Error('disk full');
  });
  await freeze(b);
  await blockedBy('replica-unwritable');
  await expectRemedy('cluster-replica-unwritable', alarms, () => {
    full.mockRestore();
    return unblocked();
  });
});

async function restoreWithoutPeers(): Promise<void> {
  for (const member of [b, c]) await all.stop(member);
  all.database.restore(all.database.backup());
  await blockedBy('awaits-members');
}

test('the advised `go-on` names every awaited member', async () => {
  await restoreWithoutPeers();
  await expectRemedy('cluster-awaits-members', alarms, goOn);
});

test('a broker without a snapshot names every awaited member, and starts after that command', async () => {
  await restoreWithoutPeers();
  all.database.content.snapshot = undefined;
  const refusal = await all.start('c', { snapshotWaitMs: 0 }).catch((error) => error);
  for (const step of refusal.remedy) await expectUsableStep(step);
  await goOn(refusal);
  c = await all.start('c');
  await freeze(c);
});

test('a refusal to start has usable steps, and accepts only the log of this configuration', async () => {
  const reverted = startRefusalOf(new Error('wrapped', { cause: revertedRefusal('reverted') }), '/a b.yaml');
  expect(commandsOf(reverted)).toEqual([['audit', 'accept', '--config', '/a b.yaml', '--reason', 'advised']]);
  const refusals = [reverted, divergedRefusal('c', 'diverged'), removedRefusal('c', 0)];
  for (const step of refusals.flatMap(({ remedy }) => remedy)) await expectUsableStep(step);
  expect(startRefusalOf(new Error('another error'), '/a.yaml')).toBeUndefined();
});

test('`go-on` gives up the records that only an audit log refers to', async () => {
  await all.stop(a);
  a = await all.start('a', { store: a.store, seenVersion: 100 });
  await expectRemedy('cluster-records-lost', alarms, goOn);
});

test('one `go-on` ends the wait for an absent member and for one that lost its state', async () => {
  for (const member of [b, c]) await all.stop(member);
  const absences = portOf(AbsenceRows, a.store);
  await absences.begin(['b', 'c'], ABSENCE);
  await absences.markLost('c', 100, '');
  await expectAlarm('cluster-member-absent', alarms());
  await expectRemedy('cluster-member-state-lost', alarms, () =>
    expectRemedy('cluster-work-held', alarms, goOn),
  );
});

test('rewriting the journal removes a forged record', async () => {
  all.database.add({ ...all.database.content.records.at(-1), signature: new Uint8Array(64) });
  await blockedBy('invalid-record');
  await expectRemedy('cluster-record-invalid', alarms, async (alarm) => {
    expect(commandsOf(alarm)[0]).toContain('rewrite-journal');
    await a.cluster.rewriteJournal();
    await unblocked();
  });
});

test("tells another cluster's database, a diverged history and a pruned journal apart", async () => {
  for (const member of [b, c]) await all.stop(member);
  await a.cluster.catchUp();
  const { content, head } = all.database;
  content.cluster = 'another';
  await blockedBy('other-cluster');
  await expectAlarm('cluster-database-foreign', alarms());
  Object.assign(content, { cluster: a.cluster.id, records: [], base: { ...head, root: 'another' } });
  await blockedBy('diverged');
  await expectAlarm('cluster-diverged', alarms());
  content.base = { ...head, version: head.version + 1 };
  await blockedBy('pruned');
  await expectAlarm('cluster-records-pruned', alarms());
});

test("a newer release's record is not reported as tampering", async () => {
  const calls = [encodeCall({ port: 'future', method: 'put', parameters: [] })];
  const record = { cluster: a.cluster.id, number: 1, basis: all.database.head, time: 0, calls };
  all.database.add(statementsOf('b').sign('record', record));
  await blockedBy('unknown-step');
  await expectAlarm('cluster-release-too-old', alarms());
});

test('reports a second broker with the same origin', async () => {
  const statements = statementsOf('a');
  const line = all.database.connect();
  const own = ownHeartbeat(statements, a.cluster.id, await line.poll(0));
  const copy = new HeartbeatSender(statements, own.beat + 60_000);
  using _ = a.cluster.watch(() => void copy.beat(line, own, false));
  await blockedBy('duplicate-broker');
  await expectAlarm('cluster-origin-duplicated', alarms());
});

test('the wait for a silent member to confirm a start has a fixed end', async () => {
  await all.stop(a);
  const { heartbeats } = all.database.content;
  await once(b, () =>
    statementsOf('a').read('heartbeat', b.cluster.id, heartbeats.get('b')).excuses.includes('a'),
  );
  b.line.isCut = true;
  heartbeats.get('b').at -= 10_000;
  a = await all.start('a', { store: a.store });
  const { remedy } = await expectAlarm('cluster-start-unconfirmed', alarms());
  expect(remedy[0].untilMs).toBeGreaterThan(Date.now());
  await expect(a.cluster.catchUp()).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE' });
  expect(alarms()[0].remedy).toEqual(remedy);
});
