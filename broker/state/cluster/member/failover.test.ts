/** A database failover while a member is absent or stopped, and that member's return. */

import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { MemoryCluster, type MemoryMember, once } from '../../../../test/fakes/memory-cluster.ts';
import { portOf } from '../../sqlite/port.ts';
import { AbsenceRows } from '../../tables/absence-rows.ts';
import { FreezeRows } from '../../tables/freeze-rows.ts';
import { SqliteWriter } from '../../tables/writes.ts';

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

async function cut(...members: MemoryMember[]): Promise<void> {
  for (const one of members) one.line.isCut = true;
  for (const one of members) await refusing(one, /cannot be reached/);
}

/** Promotes a standby that lacks whatever `c` does in `unseen`. Only `a` and `b` reach it. */
async function loseZone(unseen: () => Promise<unknown> = async () => undefined): Promise<void> {
  await cut(a, b);
  const standby = all.database.backup();
  await unseen();
  await cut(c);
  all.database.promote(standby);
  for (const one of [a, b]) one.line.isCut = false;
  for (const one of [a, b]) await reaches(one, 'c open');
  for (const one of [a, b]) await inTouch(one);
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
  ['a minority after a failover', () => cut(b, c), () => all.database.promote()],
  ['a majority after a restore', () => cut(c), () => all.database.restore(all.database.backup())],
])('%s waits for every member', async (_, lose, rollBack) => {
  await lose();
  rollBack();
  await once(a, () => a.cluster.peers().some(({ origin, isLive }) => origin === 'c' && !isLive));
  await once(a, () => a.cluster.peers().every(({ silentMs, isLive }) => isLive || silentMs > 6000));
  expect(absences(a)).toEqual([]);
  expect(a.cluster.writeBlockedReason).toMatch('has not reported its records');
});

describe('a member that stopped cleanly', () => {
  beforeEach(async () => {
    await all.stop(c);
    await once(a, () => excuses('a') && excuses('b'));
    for (const one of [a, b]) await one.cluster.catchUp();
  });

  test('is not awaited after a failover', async () => {
    all.database.promote();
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
