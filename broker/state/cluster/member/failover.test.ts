// @module-tag heavy

/** A database failover while a member is absent or stopped, and that member's return. */

import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { activation } from '../../../../test/fakes/cluster/absences.ts';
import { acceptReads, schedule, schemaOf } from '../../../../test/fakes/cluster/accepted-reads.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../../test/fakes/cluster/memory-cluster.ts';
import { MemoryDatabase } from '../../../../test/fakes/cluster/memory-journal.ts';
import { oldReplica } from '../../../../test/fakes/cluster/old-journal.ts';
import { portOf } from '../../sqlite/port.ts';
import { AbsenceRows } from '../../tables/absence-rows.ts';
import { ActivationRows } from '../../tables/activation-rows.ts';
import { BudgetRows } from '../../tables/budget-rows.ts';
import { FreezeRows } from '../../tables/freeze-rows.ts';
import { PolicyCursorRows } from '../../tables/policy-cursor-rows.ts';
import { TokenCursorRows } from '../../tables/token-cursor-rows.ts';
import { WindowSightingRows } from '../../tables/window-sighting-rows.ts';
import { SqliteWriter } from '../../tables/writes.ts';
import { Replica } from '../replica.ts';
import { rejoin } from './rejoining.ts';
import { Roster } from './roster.ts';
import { Statements } from './statements.ts';

let all: MemoryCluster;
let a: MemoryMember;
let b: MemoryMember;
let c: MemoryMember;

const OPTIONS = { absentAfterMs: 0 };
beforeEach(async () => {
  all = new MemoryCluster();
  [a, b, c] = (await all.startAll(OPTIONS)) as [MemoryMember, MemoryMember, MemoryMember];
});
afterEach(() => all[Symbol.asyncDispose]());

const UNAVAILABLE = { reason: 'STATE_UNAVAILABLE', performed: 'no' };
const inTouch = (member: MemoryMember) => once(member, () => member.cluster.writeBlockedReason === undefined);
const refusing = (member: MemoryMember, why: RegExp) =>
  once(member, () => why.test(member.cluster.writeBlockedReason ?? ''));
const absences = ({ store }: MemoryMember) =>
  new AbsenceRows(store).all().map(({ origin, state }) => `${origin} ${state}`);
const reaches = (member: MemoryMember, state: string) =>
  once(member, () => absences(member).join() === state);
const freeze = ({ store }: MemoryMember, subject: string) =>
  portOf(FreezeRows, store).put({ kind: 'key', subject, reason: 'drill', by: 'alice', since: 'now' });
const frozen = ({ store }: MemoryMember) =>
  new FreezeRows(store)
    .all()
    .map(({ subject }) => subject)
    .sort();
const excuses = (origin: string) =>
  /"excuses":\["c"\]/.test(Buffer.from(all.database.content.heartbeats.get(origin)!.body).toString());

async function spend({ store }: MemoryMember): Promise<boolean> {
  const claim = { kind: 'budget', counter: 'c', subject: 'w', amount: 1, max: 1, maxSubjects: 9 } as const;
  return (await new SqliteWriter(store).reserve([claim], [])) === undefined;
}

/** Lets the member poll often enough to act on what it knows. */
function polls(member: MemoryMember): Promise<void> {
  let count = 0;
  return once(member, () => ++count > 5);
}

async function cut(...members: MemoryMember[]): Promise<void> {
  for (const one of members) one.line.isCut = true;
  for (const one of members) await refusing(one, /cannot be reached/);
}

/** Promotes a standby that lacks whatever `c` does in `unseen`. Only `a` and `b` reach it. */
async function loseZone(unseen: () => Promise<unknown> = async () => undefined): Promise<void> {
  await cut(a, b);
  const { heartbeats } = all.database.content;
  const heard = heartbeats.get('c');
  c.cluster.announce();
  await once(c, () => heartbeats.get('c') !== heard);
  const standby = all.database.backup();
  // The survivors then need not wait for `c` to stop counting as live.
  standby.heartbeats.set('c', { ...heartbeats.get('c')!, at: performance.now() - 6000 });
  await unseen();
  await cut(c);
  all.database.promote(standby);
  for (const one of [a, b]) one.line.isCut = false;
  for (const one of [a, b]) await reaches(one, 'c open');
  for (const one of [a, b]) await inTouch(one);
  const { version } = a.cluster.absences()[0]!;
  await once(a, () => (all.database.content.snapshot?.version ?? 0) > version);
}

describe('a majority after a failover', () => {
  test('replicates freezes, and spends a budget only after the absent member has returned', async () => {
    await loseZone();
    await freeze(a, 'k');
    await b.cluster.catchUp();
    expect(frozen(b)).toEqual(['k']);
    await expect(spend(b)).rejects.toMatchObject(UNAVAILABLE);
    expect(b.cluster.awaited()).toEqual(['c']);
    c.line.isCut = false;
    await reaches(b, 'c returned');
    expect(await spend(b)).toBe(true);
  });

  test('gets the lost spends and freezes from the member, which restarts to resend them', async () => {
    await loseZone(async () => {
      expect(await spend(c)).toBe(true);
      for (const key of ['l', 'm', 'n', 'o', 'p', 'q', 'r', 's']) await freeze(c, key);
    });
    await freeze(a, 'k');
    const seenVersion = c.cluster.version;
    c.line.isCut = false;
    expect(await c.cluster.excluded).toMatchObject({ rejoins: true });
    await all.stop(c);
    c = await all.start('c', { store: c.store, seenVersion });
    await reaches(a, 'c resent');
    expect(frozen(a).join('')).toBe('klmnopqrs');
    expect(await spend(a)).toBe(false);
    await all.stop(c);
    c = await all.start('c', { store: c.store, seenVersion });
    await inTouch(c);
    expect(frozen(c)).toEqual(frozen(a));
  });

  test('drops and reports a table that only the lost records created', async () => {
    await schedule(c.store);
    await loseZone(() => acceptReads(c.store));
    const seenVersion = c.cluster.version;
    c.line.isCut = false;
    await c.cluster.excluded;
    await all.stop(c);
    c = await all.start('c', { store: c.store, seenVersion });
    await reaches(a, 'c resent');
    expect(schemaOf(c.store)).toEqual(schemaOf(a.store));
    expect(a.cluster.absences()).toMatchObject([{ dropped: ['acceptedReads.put'] }]);
  });

  test('rewinds the local tables of a member that rejoins, and ends its absence after all resent calls', async () => {
    await portOf(ActivationRows, a.store).change(activation(1, 'founded'));
    const reason = 'x'.repeat(600_000);
    await loseZone(async () => {
      await portOf(ActivationRows, c.store).change(activation(2, 'at-once'));
      for (const subject of ['l', 'm', 'n']) {
        await portOf(FreezeRows, c.store).put({ kind: 'key', subject, reason, by: 'alice', since: 'now' });
      }
    });
    const { store } = c;
    new PolicyCursorRows(store).put(2);
    new TokenCursorRows(store).put('s', { unblocks: 1, changes: 1, isDrained: false, afterHold: '' });
    new WindowSightingRows(store).put({ runMs: 9, sightings: [[1, 1]] });
    await portOf(ActivationRows, a.store).change(activation(2, 'narrower'));
    await all.stop(c);
    c = await all.start('c', { store });
    await reaches(a, 'c resent');
    expect(frozen(a).join('')).toBe('lmn');
    expect(a.cluster.absences()).toMatchObject([{ lostPolicy: 'at-once 2', awaitsPolicy: true }]);
    expect(new PolicyCursorRows(store).number()).toBe(1);
    expect(new TokenCursorRows(store).find('s')).toMatchObject({ unblocks: 0, changes: 0 });
    expect(new WindowSightingRows(store).get().sightings).toEqual([]);
  });

  test('keeps waiting if a member with lost records also has a state that is older than its audit log', async () => {
    await loseZone(() => freeze(c, 'k'));
    for (const key of ['l', 'm', 'n']) await freeze(a, key);
    await all.stop(c);
    c = await all.start('c', { store: c.store, seenVersion: c.cluster.version + 1 });
    await once(a, () => absences(a).join() !== 'c open');
    expect([absences(a), frozen(a)]).toEqual([['c lost'], ['k', 'l', 'm', 'n']]);
  });

  test('a member does not rejoin from a replayed snapshot of an absence that it has ended', async () => {
    await loseZone(() => freeze(c, 'k'));
    const replayed = all.database.backup();
    await all.stop(c);
    c = await all.start('c', { store: c.store });
    await reaches(c, 'c resent');
    await all.stop(c);
    // The database presents the old history and heartbeats again, to a member that has moved on.
    const old = new MemoryDatabase();
    old.promote(replayed);
    const replica = new Replica(c.store);
    const statements = new Statements('c', all.privateKeys.get('c')!, () => all.members);
    const roster = new Roster(replica, () => all.members);
    await using directory = await mkdtempDisposable(join(tmpdir(), 'lastmile-replay-'));
    const parts = {
      replica,
      roster,
      statements,
      journal: old.connect(),
      scratchFile: join(directory.path, 's.db'),
    };
    const [fork] = c.cluster.absences();
    await expect(rejoin(parts, replica.remembered()!.cluster, fork!)).rejects.toThrow('does not show that');
    expect(frozen(c)).toEqual(['k']);
  });

  test('keeps waiting for an operator if the member returns with an empty state', async () => {
    await loseZone(() => spend(c));
    await all.stop(c);
    c = await all.start('c');
    await reaches(a, 'c lost');
    await expect(spend(a)).rejects.toMatchObject(UNAVAILABLE);
    await expect(spend(c)).rejects.toMatchObject(UNAVAILABLE);
    await a.cluster.goOnWithout(['c'], []);
    expect([absences(a), a.cluster.awaited()]).toEqual([['c skipped'], []]);
  });

  test("keeps waiting if the member's state is older than its audit log", async () => {
    await loseZone();
    await all.stop(c);
    c = await all.start('c', { store: c.store, seenVersion: c.cluster.version + 1 });
    await reaches(a, 'c lost');
    expect(a.cluster.awaited()).toEqual(['c']);
  });
});

test.each([
  ['a minority after a failover', () => [b, c], () => all.database.promote()],
  ['a minority after VACUUM FULL', () => [b, c], () => all.database.vacuum()],
  ['a majority after a restore', () => [c], () => all.database.restore(all.database.backup())],
])('%s waits for every member', async (_, missing, rollBack) => {
  // They stop unseen, so that they are neither excused nor live.
  await cut(a);
  for (const one of missing()) await all.stop(one);
  rollBack();
  a.line.isCut = false;
  await once(a, () => a.cluster.awaited().length === missing().length);
  await polls(a);
  expect(absences(a)).toEqual([]);
  expect(a.cluster.writeBlockedReason).toMatch('has not reported its records');
});

describe("a majority after the table's path has changed", () => {
  async function expectWaiting(): Promise<void> {
    for (const one of [a, b, a, b]) await polls(one);
    for (const one of [a, b]) await once(one, () => one.cluster.awaited().length <= 1);
    await polls(a);
    expect(absences(a)).toEqual([]);
    for (const one of [a, b]) expect(one.cluster.writeBlockedReason).toMatch('c has not reported');
  }

  test("goes on with a failover's holds, also if its brokers restart meanwhile", async () => {
    for (const one of [a, b, c]) await all.stop(one);
    all.database.vacuum();
    await all.stop(await all.start('a', { ...OPTIONS, store: a.store }));
    a = await all.start('a', { ...OPTIONS, store: a.store });
    b = await all.start('b', { ...OPTIONS, store: b.store });
    await reaches(a, 'c open');
    await inTouch(a);
    await expect(spend(a)).rejects.toMatchObject(UNAVAILABLE);
    c = await all.start('c', { store: c.store });
    await reaches(a, 'c returned');
    expect(await spend(a)).toBe(true);
  });

  test('waits if a record was missing, even at the broker that looks only after it was restored', async () => {
    await all.stop(c);
    await once(a, () => excuses('a') && excuses('b'));
    const dump = all.database.backup();
    await freeze(b, 'k');
    await a.cluster.catchUp();
    await cut(a);
    all.database.loadDump(dump);
    await once(b, () => all.database.head.version === b.cluster.version);
    a.line.isCut = false;
    await expectWaiting();
  });

  test('keeps waiting after an earlier restore', async () => {
    await all.stop(c);
    all.database.restore(all.database.backup());
    await expectWaiting();
    all.database.vacuum();
    await expectWaiting();
  });
});

test('a majority waits for a live member that has not answered yet', async () => {
  await cut(c);
  all.database.promote();
  await once(a, () => a.cluster.awaited().join() === 'c');
  await polls(a);
  const isLive = a.cluster.peers().some((peer) => peer.origin === 'c' && peer.isLive);
  expect(isLive && absences(a).length > 0).toBe(false);
});

test('a broker refuses a held call from a peer that had not seen the absence', async () => {
  await all.stop(c);
  const start = { epoch: 'e', version: 0, root: '', since: Date.now() };
  // Both calls pass the sender's check, and share one record.
  const beginning = portOf(AbsenceRows, a.store).begin(['c'], start);
  await expect(spend(a)).rejects.toMatchObject(UNAVAILABLE);
  await beginning;
  await b.cluster.catchUp();
  expect(new BudgetRows(b.store).all()).toEqual([]);
});

test('a majority goes on although the promoted standby lags past its oldest record', async () => {
  const standby = all.database.backup();
  await freeze(a, 'k');
  for (const one of [b, c]) await one.cluster.catchUp();
  await cut(a, b, c);
  for (const one of [a, b]) new Replica(one.store).prune(one.cluster.version);
  all.database.promote(standby);
  for (const one of [a, b]) one.line.isCut = false;
  await reaches(b, 'c open');
  await inTouch(b);
  expect(frozen(b)).toEqual(['k']);
});

test('a member whose state is from before the switch-over and older than its log does not end its absence', async () => {
  await all[Symbol.asyncDispose]();
  all = new MemoryCluster();
  a = await all.start('a', { ...OPTIONS, store: oldReplica() });
  b = await all.start('b', { ...OPTIONS, store: oldReplica() });
  await b.cluster.catchUp();
  all.database.promote();
  await reaches(a, 'c open');
  const seenVersion = new AbsenceRows(a.store).all()[0]!.version + 1;
  c = await all.start('c', { store: oldReplica(), seenVersion });
  await once(a, () => absences(a).join() !== 'c open');
  expect(absences(a)).toEqual(['c lost']);
});

describe('a member that stopped cleanly', () => {
  beforeEach(async () => {
    await all.stop(c);
    await once(a, () => excuses('a') && excuses('b'));
    for (const one of [a, b]) await one.cluster.catchUp();
  });

  test.each([
    ['a failover', () => all.database.promote()],
    ['VACUUM FULL', () => all.database.vacuum()],
  ])('is not awaited after %s', async (_, changeEpoch) => {
    changeEpoch();
    await a.cluster.catchUp().catch(() => undefined);
    await inTouch(a);
    expect(await spend(a)).toBe(true);
    expect(absences(a)).toEqual([]);
  });

  test('is absent for a broker that did not follow its stop until the failover', async () => {
    await all.stop(a);
    all.database.promote();
    a = await all.start('a', { ...OPTIONS, store: a.store });
    await reaches(a, 'c open');
    await expect(spend(a)).rejects.toMatchObject(UNAVAILABLE);
  });

  test('spends nothing after a restart until the brokers that count it as stopped have confirmed', async () => {
    await cut(b);
    c = await all.start('c', { store: c.store });
    expect(c.cluster.writeBlockedReason).toMatch('b has not confirmed');
    await expect(spend(c)).rejects.toMatchObject(UNAVAILABLE);
    b.line.isCut = false;
    await inTouch(c);
    expect(await spend(c)).toBe(true);
  });
});
