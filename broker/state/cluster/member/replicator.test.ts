// @module-tag heavy

/**
 * Combined failures: a start or join during divergence, an audit log ahead of the database, and late or altered
 * records.
 */

import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { MemoryCluster, type MemoryMember, once } from '../../../../test/fakes/cluster/memory-cluster.ts';
import { MemoryDatabase } from '../../../../test/fakes/cluster/memory-journal.ts';
import { portOf } from '../../sqlite/port.ts';
import { AbsenceRows } from '../../tables/absence-rows.ts';
import { BearerRows } from '../../tables/bearer-rows.ts';
import { BudgetRows } from '../../tables/budget-rows.ts';
import { CertificateRows } from '../../tables/certificate-rows.ts';
import { SqliteWriter } from '../../tables/writes.ts';
import { JournalError, type Signed } from '../journal.ts';
import { Replica } from '../replica.ts';

const WINDOWS = [{ counter: 'hourly/0', forMs: 4_200_000 }];

let all: MemoryCluster;
let a: MemoryMember;
let b: MemoryMember;
let c: MemoryMember;

beforeEach(async () => {
  all = new MemoryCluster();
  [a, b, c] = (await all.startAll()) as [MemoryMember, MemoryMember, MemoryMember];
});
afterEach(() => all[Symbol.asyncDispose]());

const UNAVAILABLE = { reason: 'STATE_UNAVAILABLE', performed: 'no' };
const inTouch = (member: MemoryMember) => once(member, () => member.cluster.writeBlockedReason === undefined);
const refusing = (member: MemoryMember, why: RegExp) =>
  once(member, () => why.test(member.cluster.writeBlockedReason ?? ''));

/** Tries to reserve the budget's only unit, and returns true on success. */
async function spend({ store }: MemoryMember): Promise<boolean> {
  const claim = { kind: 'budget', counter: 'c', subject: 'w', amount: 1, max: 1, maxSubjects: 9 } as const;
  return (await new SqliteWriter(store).reserve([claim], [])) === undefined;
}

/** Resolves once the member has written a fresh heartbeat and then polled the database. */
async function beat(member: MemoryMember): Promise<void> {
  const { database } = all;
  // The first may be under way already.
  for (let i = 0; i < 2; i++) {
    const before = database.content.heartbeats.get(member.cluster.origin);
    member.cluster.announce();
    await once(member, () => database.content.heartbeats.get(member.cluster.origin) !== before);
  }
}

describe('loss of a database record that only one broker has seen', () => {
  /** `c` is stopped, `b` is cut off, and `a` spends and is cut off too. */
  async function lose(how: 'new timeline' | 'same timeline'): Promise<void> {
    await all.stop(c);
    const backup = all.database.backup();
    await beat(b);
    b.line.isCut = true;
    await refusing(b, /cannot be reached/);
    expect(await spend(a)).toBe(true);
    a.line.isCut = true;
    await refusing(a, /cannot be reached/);
    all.database.restore(backup, how);
  }

  async function waitsForA(): Promise<void> {
    await expect(spend(c)).rejects.toMatchObject(UNAVAILABLE);
    for (const one of [a, b]) one.line.isCut = false;
    await inTouch(c);
    expect(await spend(c)).toBe(false);
  }

  test('a broker that joins after the database failover also refuses writes until the broker that has the lost record returns', async () => {
    await lose('new timeline');
    c = await all.start('c');
    await waitsForA();
  });

  test('a broker that sees no sign of the lost record still refuses writes once another broker reports the loss', async () => {
    await lose('same timeline');
    b.line.isCut = false;
    await refusing(b, /has not reported its records yet/);
    await beat(b);
    c = await all.start('c', { store: c.store });
    await waitsForA();
  });

  test('a restarted broker accepts writes without waiting for a lost broker once the cluster has chosen to continue without it', async () => {
    await lose('new timeline');
    c = await all.start('c', { store: c.store });
    b.line.isCut = false;
    await once(b, () => b.cluster.awaited().join() === 'a');
    await b.cluster.goOnWithout(['a'], [], WINDOWS);
    await inTouch(c);
    expect(new AbsenceRows(c.store).windowHolds()).toMatchObject([{ windows: WINDOWS }]);
    a.line.isCut = false;
    await refusing(a, /history has diverged/);
    for (const one of [a, b]) await beat(one);
    await all.stop(c);
    c = await all.start('c', { store: c.store });
    expect(await spend(c)).toBe(true);
  });

  test("the cluster refuses writes until an operator skips the lost record, if only a broker's audit log shows that it existed", async () => {
    await lose('new timeline');
    const seenVersion = a.cluster.version;
    await all.stop(a);
    a = await all.start('a', { seenVersion });
    c = await all.start('c', { store: c.store });
    b.line.isCut = false;
    await once(
      b,
      () =>
        b.cluster.writeBlockedReason === undefined || /log of a is ahead/.test(b.cluster.writeBlockedReason),
    );
    await expect(spend(b)).rejects.toMatchObject(UNAVAILABLE);
    await once(a, () => a.cluster.awaited().length === 0);
    await a.cluster.goOnWithout([], [], WINDOWS);
    await inTouch(b);
    expect(new AbsenceRows(b.store).windowHolds()).toMatchObject([{ windows: WINDOWS }]);
  });
});

test('a broker whose audit log records a later journal position than the database reports that position until an operator resets it', async () => {
  await all.stop(a);
  a = await all.start('a', { store: a.store, seenVersion: 100 });
  expect(a.cluster.version).toBe(100);
  await a.cluster.goOnWithout([], []);
  expect(a.cluster.version).toBe(all.database.head.version);
});

test('a broker keeps waiting if the database drops the record that keeps the rate limits full', async () => {
  await all.stop(a);
  a = await all.start('a', { store: a.store, seenVersion: 100 });
  const { append } = a.line;
  a.line.append = (appending) => {
    a.line.append = append;
    return append({ ...appending, records: [] });
  };
  await expect(a.cluster.goOnWithout([], [], WINDOWS)).rejects.toMatchObject({
    ...UNAVAILABLE,
    performed: 'unknown',
  });
  expect(a.cluster.awaitsRecords).toBe(true);
  await a.cluster.goOnWithout([], [], WINDOWS);
  expect(a.cluster.awaitsRecords).toBe(false);
  expect(new AbsenceRows(a.store).windowHolds()).toMatchObject([{ windows: WINDOWS }]);
});

test('a journal write that the broker abandoned has no effect if it reaches the database after the broker restarts', async () => {
  const held: Signed[] = [];
  const second = Promise.withResolvers<void>();
  // Each attempt consumes a sequence number that the state does not record.
  a.line.append = async ({ records }) => {
    if (held.push(...records) === 2) second.resolve();
    throw new JournalError('away', 'it is held up');
  };
  await expect(spend(a)).rejects.toMatchObject(UNAVAILABLE);
  await second.promise;
  await all.stop(a);
  a = await all.start('a', { store: a.store });
  const last = new Replica(a.store).numberOf('a');
  all.database.add(held[1]!);
  await a.cluster.catchUp();
  expect([a.cluster.version, new Replica(a.store).numberOf('a')]).toEqual([all.database.head.version, last]);
});

describe('an attacker with write access to the database', () => {
  test('cannot hide a forked history while brokers see each other’s heartbeats', async () => {
    await all.stop(b);
    const other = new MemoryDatabase();
    other.restore(all.database.backup(), 'same timeline');
    b = await all.start('b', { store: b.store, journal: other.connect() });
    expect(await spend(a)).toBe(true);
    await beat(a);
    // Replaying an old record has no effect, but pads the fork to the same length.
    while (other.head.version < a.cluster.version) other.add(other.content.records.at(-1)!);
    other.content.heartbeats.set('a', all.database.content.heartbeats.get('a')!);
    await expect(b.cluster.catchUp()).rejects.toMatchObject(UNAVAILABLE);
    await expect(spend(b)).rejects.toMatchObject(UNAVAILABLE);
  });

  test('cannot make a broker accept its own journal record after the signature was tampered with', async () => {
    const { append } = a.line;
    a.line.append = (appending) => {
      a.line.append = append;
      const records = appending.records.map((record) => ({ ...record, signature: new Uint8Array(64) }));
      return append({ ...appending, records });
    };
    await expect(spend(a)).rejects.toMatchObject(UNAVAILABLE);
    await refusing(b, /was not signed by a/);
    await b.cluster.rewriteJournal();
    await inTouch(b);
    expect(await spend(b)).toBe(true);
  });
});

describe('a replicated call', () => {
  test('a cluster-wide state update accepts an iterator argument that can be read only once', async () => {
    const totals = new Set([{ counter: 'c', subject: 'w', amount: 1 }]).values();
    expect(await portOf(BudgetRows, a.store).raise(totals)).toBe(1);
  });

  test('fails without stopping other brokers if SQLite rejects its parameters', async () => {
    await expect(portOf(CertificateRows, a.store).prune(1, 0.5)).rejects.toThrow('datatype mismatch');
    expect(await spend(b)).toBe(true);
  });

  test('deletes the same expired bearer token and certificate records on every broker, regardless of SQLite’s row order', async () => {
    b.store.sql('PRAGMA reverse_unordered_selects = ON').run();
    const names = Array.from({ length: 20 }, (_, i) => `n${i}`);
    const bearers = portOf(BearerRows, a.store);
    const certificates = portOf(CertificateRows, a.store);
    await Promise.all(
      names.map((digest) => bearers.put({ digest, number: 0, holder: '', pod: '', at: 0, expires: 1 })),
    );
    const issued = { authorityKeyId: '', issuerName: '', profile: '', name: '', key: '', version: 1 };
    const more = { notBefore: 0, notAfter: 1, workload: '', credential: '', issuedAt: 0 };
    await certificates.add(names.map((serial) => ({ ...issued, ...more, serial })));
    await Promise.all([bearers.bind([[]], Date.now()), certificates.prune(2, 16)]);
    await b.cluster.catchUp();
    const left = ({ store }: MemoryMember) =>
      store.sql('SELECT digest FROM bearer UNION ALL SELECT serial FROM certificate ORDER BY 1').all();
    expect(left(a)).toHaveLength(8);
    expect(left(b)).toEqual(left(a));
  });
});
