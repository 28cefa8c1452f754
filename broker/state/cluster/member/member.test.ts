// @module-tag heavy

/** Tests brokers that share a journal: in normal operation, during an outage, after data loss, and with forged records. */

import { generateKeyPairSync } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { MemoryCluster, type MemoryMember, once } from '../../../../test/fakes/cluster/memory-cluster.ts';
import { emptyContent } from '../../../../test/fakes/cluster/memory-journal.ts';
import { StateStore } from '../../sqlite/database.ts';
import { portOf } from '../../sqlite/port.ts';
import { BudgetRows } from '../../tables/budget-rows.ts';
import { type FreezeRow, FreezeRows } from '../../tables/freeze-rows.ts';
import { RequestRows } from '../../tables/request-rows.ts';
import { SqliteWriter } from '../../tables/writes.ts';
import { callOf, encodeCall } from '../call.ts';
import { Statements } from './statements.ts';

let all: MemoryCluster;
let a: MemoryMember;
let b: MemoryMember;
let c: MemoryMember;

beforeEach(async () => {
  all = new MemoryCluster();
  [a, b, c] = (await all.startAll()) as [MemoryMember, MemoryMember, MemoryMember];
});
afterEach(() => all[Symbol.asyncDispose]());

const row = (subject: string): FreezeRow => ({
  kind: 'key',
  subject,
  reason: 'drill',
  by: 'alice',
  since: 'now',
});
const freezes = ({ store }: MemoryMember) => portOf(FreezeRows, store);
const frozen = ({ store }: MemoryMember) => new FreezeRows(store).all().map(({ subject }) => subject);
const used = ({ store }: MemoryMember) => new BudgetRows(store).used('budget', 'w') ?? 0;
const inTouch = (member: MemoryMember) => once(member, () => member.cluster.writeBlockedReason === undefined);
const refusing = (member: MemoryMember, why: RegExp) =>
  once(member, () => why.test(member.cluster.writeBlockedReason ?? ''));
const UNAVAILABLE = { reason: 'STATE_UNAVAILABLE', performed: 'no' };
const SUBSCRIBER_ONLY = {
  risk: { problem: 'a subscriber confirms commits', remedy: 'name the standbys' },
  hasStandby: false,
};

/** Whether it got one of `max` units. */
async function spend({ store }: MemoryMember, max = 1): Promise<boolean> {
  const claim = { kind: 'budget', counter: 'budget', subject: 'w', amount: 1, max, maxSubjects: 9 } as const;
  return (await new SqliteWriter(store).reserve([claim], [])) === undefined;
}

describe('a healthy cluster', () => {
  test('never overdraws a budget under concurrent spending', async () => {
    const results = await Promise.all(
      [a, b, c].flatMap((one) => Array.from({ length: 20 }, () => spend(one, 25))),
    );
    expect(results.filter(Boolean)).toHaveLength(25);
    for (const one of [a, b, c]) await one.cluster.catchUp();
    expect([a, b, c].map(used)).toEqual([25, 25, 25]);
  });

  test('a broker acknowledges a replicated change only after its subscribed components have applied it', async () => {
    const heard: string[] = [];
    b.cluster.follow(FreezeRows, (calls) => void heard.push(...calls.map(({ method }) => method)));
    c.cluster.follow(FreezeRows, (calls) => {
      if (calls.length > 0) throw new Error('no');
    });
    await freezes(a).put(row('k'));
    const { confirmed, unconfirmed } = await a.cluster.confirmed();
    expect([confirmed, unconfirmed].map((peers) => peers.map(({ origin }) => origin))).toEqual([
      ['b'],
      ['c'],
    ]);
    expect(heard).toEqual(['put']);
    expect(c.cluster.viewAgeMs()).toBeGreaterThan(b.cluster.viewAgeMs() + 1000);
  });

  test('other brokers acknowledge a new freeze or budget reservation without waiting for their next database poll', async () => {
    await using slow = new MemoryCluster();
    const [first] = (await slow.startAll({ pollIntervalMs: 600_000 })) as [MemoryMember];
    const freezing = freezes(first).put(row('k'));
    expect((await first.cluster.confirmed(4000)).confirmed).toHaveLength(2);
    await freezing;
    await spend(first);
    expect((await first.cluster.confirmed(4000)).confirmed).toHaveLength(2);
  });

  test('logs no warnings when founding a cluster', () => {
    expect(a.logged).toEqual([]);
  });

  test('rejects direct writes to a replicated table', () => {
    expect(() => new FreezeRows(a.store).put(row('k'))).toThrow('only their journal changes it');
    expect(new RequestRows(b.store).secret()).toEqual(new RequestRows(a.store).secret());
  });

  test('selects the first live broker as leader', async () => {
    expect([a, b, c].map(({ cluster }) => cluster.isLeader)).toEqual([true, false, false]);
    await all.stop(a);
    await once(b, () => b.cluster.isLeader);
    expect(c.cluster.isLeader).toBe(false);
  });

  test('prunes the journal, and bootstraps a broker with an empty disk from the snapshot', async () => {
    await all.stop(a);
    a = await all.start('a', { store: a.store, snapshotEvery: 5 });
    await freezes(a).put(row('k'));
    for (let i = 0; i < 8; i++) await spend(b, 100);
    await once(a, () => all.database.content.base.version > 8);
    await all.stop(c);
    c = await all.start('c');
    expect([frozen(c), used(c)]).toEqual([['k'], 8]);
    expect(await spend(c, 9)).toBe(true);
    expect(await spend(a, 9)).toBe(false);
  });

  test("a joining broker waits until a snapshot of the cluster's state is available, and then loads it", async () => {
    await freezes(a).put(row('k'));
    await all.stop(c);
    const journal = all.database.connect();
    let asked = 0;
    const poll = async (from: number) => ({
      ...(await journal.poll(from)),
      ...(++asked < 4 && { snapshot: undefined }),
    });
    c = await all.start('c', { journal: { ...journal, poll } });
    expect(frozen(c)).toEqual(['k']);
  });
});

describe('startup checks', () => {
  test('refuses to start under the name (origin) of a broker that is already running', async () => {
    await expect(all.start('b')).rejects.toThrow('another broker runs as b');
  });

  test('a broker refuses to join a cluster if joining would overwrite its own state, or the database belongs to another cluster', async () => {
    await all.stop(c);
    const store = new StateStore(':memory:');
    new FreezeRows(store).put(row('k'));
    await expect(all.start('c', { store })).rejects.toThrow('which joining the cluster would replace');
    await using other = new MemoryCluster();
    await other.start('a');
    const journal = other.database.connect();
    await expect(all.start('c', { store: c.store, journal })).rejects.toThrow('belongs to another cluster');
  });

  test('refuses a snapshot that does not match its signed hash', async () => {
    await all.stop(c);
    const { snapshot } = all.database.content;
    all.database.content.snapshot = { ...snapshot!, content: snapshot!.content.subarray(1) };
    await expect(all.start('c')).rejects.toThrow('does not match the hash that a signed');
  });
});

describe('a database outage', () => {
  test('refuses budget reservations, and queues a freeze across a restart until it can be replicated', async () => {
    a.line.isCut = true;
    await expect(spend(a)).rejects.toMatchObject(UNAVAILABLE);
    await expect(freezes(a).put(row('k'))).rejects.toMatchObject(UNAVAILABLE);
    expect((await a.cluster.confirmed()).confirmed).toEqual([]);
    await all.stop(a);
    const journal = Object.assign(all.database.connect(), { isCut: true });
    a = await all.start('a', { store: a.store, journal });
    expect(a.cluster.viewAgeMs()).toBeLessThan(60_000);
    expect(a.cluster.unsent(FreezeRows)).toMatchObject([{ method: 'put', parameters: [row('k')] }]);
    journal.isCut = false;
    await once(b, () => frozen(b).includes('k'));
    await once(a, () => a.cluster.unsent(FreezeRows).length === 0);
  });

  test("a budget charge succeeds and counts once even if the database's response to its commit is lost", async () => {
    a.line.mishap = 'answer lost';
    expect(await spend(a, 5)).toBe(true);
    expect(used(a)).toBe(1);
  });

  test('ignores an unfreeze whose database commit arrives after the broker has abandoned it', async () => {
    await freezes(a).put(row('k'));
    a.line.mishap = 'held up';
    await expect(freezes(a).remove(row('k'))).rejects.toMatchObject({ ...UNAVAILABLE, performed: 'unknown' });
    a.line.isCut = false;
    await inTouch(a);
    const { version } = all.database.head;
    a.line.deliver();
    await b.cluster.catchUp();
    expect([b.cluster.version, frozen(b)]).toEqual([version + 1, ['k']]);
  });

  test.each(['asynchronous', 'standby-away'] as const)(
    "accepts freezes but refuses budget reservations while the database's durability is %s",
    async (durability) => {
      all.database.durability = durability;
      await refusing(a, /standby/);
      await expect(spend(a)).rejects.toMatchObject(UNAVAILABLE);
      await freezes(a).put(row('k'));
    },
  );

  test('refuses a spend that lost its response, if the database has become asynchronous meanwhile', async () => {
    await inTouch(a);
    const { append } = a.line;
    a.line.append = (request) => {
      a.line.mishap = request.waitsForStandby ? 'answer lost' : undefined;
      if (request.waitsForStandby) all.database.durability = 'asynchronous';
      return append(request);
    };
    await expect(spend(a)).rejects.toMatchObject(UNAVAILABLE);
  });

  test('a broker that accepts loss spends although only a subscriber confirms commits', async () => {
    all.database.durability = 'asynchronous';
    all.database.unpromotableQuorum = SUBSCRIBER_ONLY;
    await refusing(a, /^a subscriber confirms commits.*fail-over-may-lose-spends/);
    await all.stop(a);
    a = await all.start('a', { store: a.store, acceptsLoss: () => true });
    await inTouch(a);
    expect(await spend(a)).toBe(true);
    expect(a.cluster.lossRisk).toEqual(SUBSCRIBER_ONLY.risk);
  });
});

test('a broker stops treating its local replica as up to date while it sees no live peer and the database has no standby', async () => {
  all.database.durability = 'standby-away';
  await refusing(c, /standby/);
  const freshAt = async (): Promise<number> => {
    await c.cluster.catchUp();
    // In the other order, a pause between the two readings would make the replica look older.
    const ageMs = c.cluster.viewAgeMs();
    return performance.now() - ageMs;
  };
  const before = performance.now();
  expect(await freshAt()).toBeGreaterThan(before);
  for (const one of [a, b]) one.line.isCut = true;
  await once(c, () => c.cluster.peers().every(({ isLive }) => !isLive));
  await c.cluster.catchUp();
  await once(c, () => c.cluster.viewAgeMs() > 200);
  const alone = performance.now();
  expect(await freshAt()).toBeLessThan(alone);
  // A subscriber that confirms commits is no sign that this is still the primary.
  all.database.durability = 'asynchronous';
  all.database.unpromotableQuorum = SUBSCRIBER_ONLY;
  expect(await freshAt()).toBeLessThan(alone);
  b.line.isCut = false;
  await once(c, () => c.cluster.peers().some(({ isLive }) => isLive));
  expect(await freshAt()).toBeGreaterThan(alone);
});

describe('database data loss', () => {
  /**
   * `a` spends the only unit and freezes a key, unseen by the others. Then it is partitioned and the database is rolled
   * back.
   */
  async function lose(how: 'new timeline' | 'same timeline' | 'all is lost'): Promise<void> {
    const backup = how === 'all is lost' ? emptyContent() : all.database.backup();
    for (const one of [b, c]) {
      const before = all.database.content.heartbeats.get(one.cluster.origin);
      one.cluster.announce();
      await once(one, () => all.database.content.heartbeats.get(one.cluster.origin) !== before);
      one.line.isCut = true;
    }
    expect(await spend(a)).toBe(true);
    await freezes(a).put(row('k'));
    a.line.isCut = true;
    all.database.restore(backup, how === 'same timeline' ? how : 'new timeline');
    b.line.isCut = false;
    c.line.isCut = false;
    await refusing(b, /and a has not reported its records yet/);
  }

  test.each(['new timeline', 'same timeline', 'all is lost'] as const)(
    'refuses to spend budgets until the only broker with a copy of the lost journal records reconnects: %s',
    async (how) => {
      await lose(how);
      await expect(spend(b)).rejects.toMatchObject(UNAVAILABLE);
      await all.stop(b);
      b = await all.start('b', { store: b.store });
      await expect(spend(b)).rejects.toMatchObject(UNAVAILABLE);
      a.line.isCut = false;
      await inTouch(b);
      expect([await spend(b), frozen(b)]).toEqual([false, ['k']]);
    },
  );

  test('an operator can skip lost records that only an unreachable broker has, and that broker refuses writes when it returns', async () => {
    await lose('new timeline');
    await expect(b.cluster.goOnWithout(['c'], [])).rejects.toMatchObject({ reason: 'CONFLICT' });
    await b.cluster.goOnWithout(['a'], [callOf(BudgetRows, 'spend', 'budget')]);
    await inTouch(c);
    expect(await spend(c)).toBe(false);
    a.line.isCut = false;
    await refusing(a, /history has diverged/);
    await b.cluster.catchUp();
    await expect(b.cluster.goOnWithout(['a'], [])).rejects.toThrow('no database rollback is suspected');
  });

  test('a broker whose audit log shows that journal records were lost refuses writes until an operator accepts the loss', async () => {
    await all.stop(a);
    a = await all.start('a', { store: a.store, seenVersion: 100 });
    expect(a.cluster.viewAgeMs()).toBe(Number.POSITIVE_INFINITY);
    await expect(spend(a)).rejects.toMatchObject(UNAVAILABLE);
    await a.cluster.goOnWithout([], []);
    expect(await spend(a)).toBe(true);
  });
});

describe('an attacker with write access to the database', () => {
  const lifting = (
    origin: string,
    key = generateKeyPairSync('ed25519').privateKey,
    call = callOf(FreezeRows, 'remove', row('k')),
  ) =>
    new Statements(origin, key, () => all.members).sign('record', {
      cluster: all.database.content.cluster!,
      number: 1000,
      basis: all.database.head,
      time: 0,
      calls: [encodeCall(call)],
    });
  beforeEach(() => freezes(a).put(row('k')));

  test.each([
    ['with a record signed by another key', () => lifting('a'), /was not signed by a/],
    ['as an unlisted origin', () => lifting('d'), /not among cluster.members/],
    [
      'with a truncated record',
      () => {
        const whole = lifting('a', all.privateKeys.get('a'));
        return { ...whole, body: whole.body.subarray(0, -9) };
      },
      /was not signed by a/,
    ],
    [
      'with a heartbeat posing as a record',
      () => all.database.content.heartbeats.get('a')!,
      /is not a record/,
    ],
  ])('cannot lift a freeze %s, and an operator can repair the journal', async (_, forged, why) => {
    all.database.add(forged());
    await refusing(b, why);
    expect(frozen(b)).toEqual(['k']);
    await b.cluster.rewriteJournal();
    for (const one of [b, a, c]) await inTouch(one);
    await inTouch(b);
    expect(frozen(c)).toEqual(['k']);
  });

  test('cannot lift a freeze by replaying an older signed record', async () => {
    await freezes(a).remove(row('k'));
    const older = all.database.content.records.at(-1)!;
    await freezes(a).put(row('k'));
    all.database.add(older);
    await b.cluster.catchUp();
    expect([b.cluster.version, frozen(b)]).toEqual([all.database.head.version, ['k']]);
  });

  test.each([
    ['leaving a gap', false, /is missing/],
    ['renumbering later records', true, /based on a different history/],
  ])('cannot hide a record from a disconnected broker by %s', async (_, isClosed, why) => {
    await b.cluster.catchUp();
    b.line.isCut = true;
    await freezes(a).put(row('hidden'));
    await freezes(a).put(row('later'));
    for (const one of [a, c]) one.line.isCut = true;
    const [later] = all.database.content.records.splice(-2).slice(1);
    if (isClosed) all.database.add(later!);
    else all.database.content.records.push(later!);
    b.line.isCut = false;
    await refusing(b, why);
    expect(frozen(b)).toEqual(['k']);
  });

  test('cannot delete the newest journal record undetected, because the heartbeat of the broker that wrote it refers to it', async () => {
    await b.cluster.catchUp();
    b.line.isCut = true;
    await freezes(a).put(row('hidden'));
    for (const one of [a, c]) await all.stop(one);
    all.database.content.records.pop();
    b.line.isCut = false;
    await refusing(b, /a has seen records/);
  });

  test("a journal record with an unknown method from a newer release blocks the broker's writes and asks for an upgrade", async () => {
    all.database.add(
      lifting('a', all.privateKeys.get('a'), { port: 'freezes', method: 'later', parameters: [] }),
    );
    await refusing(b, /freezes.later.*upgrade this broker/);
  });
});

describe('a replacement database', () => {
  test("accepts this cluster's database or an empty one, and rejects another cluster's", async () => {
    await using own = new MemoryCluster(['a']);
    await using other = new MemoryCluster(['a']);
    const { cluster } = await own.start('a');
    expect(await cluster.checkReplacement(own.database.connect())).toBeUndefined();
    expect(await cluster.checkReplacement(other.database.connect())).toBeUndefined();
    await other.start('a');
    expect(await cluster.checkReplacement(other.database.connect())).toContain('belongs to another cluster');
  });

  test('is rejected if it is unreachable, unless the current database is unreachable too', async () => {
    await using own = new MemoryCluster(['a']);
    const member = await own.start('a');
    const check = () =>
      member.cluster.checkReplacement(Object.assign(own.database.connect(), { isCut: true }));
    expect(await check()).toContain('cannot be reached');
    member.line.isCut = true;
    await once(member, () => member.cluster.writeBlockedReason !== undefined);
    expect(await check()).toBeUndefined();
  });
});
