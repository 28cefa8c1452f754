// @module-tag heavy

/** Tests budgets, guards and retries at three brokers that share a journal. */

import { randomBytes } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import type { Allowance, Limit } from '../../../policy/decision.ts';
import type { FakeLog } from '../../../test/fakes/audit/fake-log.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { Consuming } from '../../../test/fakes/key-use/enforcement-fixture.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { BudgetRows } from '../../state/tables/budget-rows.ts';
import { RequestRows } from '../../state/tables/request-rows.ts';
import { SqliteWriter } from '../../state/tables/writes.ts';
import { pruneRequests } from './cluster-stores.ts';

const limit = (max: number, perMs?: number): Limit => ({
  id: 'r/limit',
  max,
  perMs,
  by: 'rule',
  unit: 'calls',
  window: 'smooth',
});
const budget = (max: number) => ({ limits: [limit(max)] });
const rising = (value: bigint): Partial<Allowance> => ({
  guards: [{ id: 'r/seq', kind: 'monotonic', value }],
});
const ONCE: Partial<Allowance> = { guards: [{ id: 'r/subject', kind: 'unique', value: 'x' }] };
const ID = randomBytes(16);

let all: MemoryCluster;
let a: Consuming;
let b: Consuming;
let c: Consuming;
const opened = new Set<Consuming>();

async function open(member: MemoryMember, log?: FakeLog): Promise<Consuming> {
  const consuming = await Consuming.open(member, log);
  opened.add(consuming);
  return consuming;
}

async function stop(consuming: Consuming): Promise<void> {
  opened.delete(consuming);
  await consuming.close();
  await all.stop(consuming.member);
}

beforeEach(async () => {
  all = new MemoryCluster();
  // Poll slowly, so that a broker acts on a stale replica, as in the half second after another broker spends.
  const members = await all.startAll({ pollIntervalMs: 300 });
  [a, b, c] = (await Promise.all(members.map((member) => open(member)))) as [Consuming, Consuming, Consuming];
});
afterEach(async () => {
  for (const consuming of opened) await stop(consuming);
  await all[Symbol.asyncDispose]();
});

async function used({ member }: Consuming): Promise<number> {
  await member.cluster.catchUp();
  return new BudgetRows(member.store).used('r/limit', '') ?? 0;
}

async function pruneAll({ member }: Consuming): Promise<void> {
  await portOf(RequestRows, member.store).prune(Date.now() + 2 * 86_400_000);
}

async function cut({ member }: Consuming): Promise<void> {
  member.line.isCut = true;
  await once(member, () => member.cluster.writeBlockedReason !== undefined);
}

describe('usage budgets and replay guards in a cluster', () => {
  test('enforces a shared budget, a unique guard and a monotonic guard exactly across three brokers', async () => {
    const answers = await Promise.all([a, b, c, a, b, c].map((one) => one.sign(budget(4))));
    expect(answers.sort()).toEqual(['RATE_LIMITED', 'RATE_LIMITED', 'a', 'a', 'a', 'a']);
    const once = await Promise.all([a, b, c].map((one, i) => one.sign(ONCE, { content: `${i}` })));
    expect(once.filter((answer) => answer === 'POLICY_DENIED')).toHaveLength(2);
    expect([await a.sign(rising(7n)), await b.sign(rising(6n))]).toEqual(['a', 'POLICY_DENIED']);
  });

  test('during a database outage, refuses requests that need a budget or replay guard, and serves those that need neither', async () => {
    await cut(a);
    for (const asked of [{}, { id: ID }])
      for (const costs of [budget(1), ONCE]) expect(await a.sign(costs, asked)).toBe('STATE_UNAVAILABLE');
    expect(await a.sign({}, { id: ID })).toBe('a');
    expect([await b.sign(budget(1)), await b.sign(ONCE, { content: 'b' })]).toEqual(['a', 'b']);
  });

  test('during a database outage, only an emergency rule that needs no database replaces a rule with a budget', async () => {
    await cut(a);
    for (const asked of [{}, { id: ID }]) {
      const signWith = (next) => a.sign(budget(1), { ...asked, next });
      expect(await signWith({})).toBe('STATE_UNAVAILABLE');
      expect(await signWith({ isBreakGlass: true, ...budget(1) })).toBe('STATE_UNAVAILABLE');
      expect(await signWith({ isBreakGlass: true })).toBe('a');
    }
  });
});

describe('a database outage that begins after the reservation', () => {
  async function reconnect({ member }: Consuming): Promise<void> {
    member.line.isCut = false;
    await once(member, () => member.cluster.writeBlockedReason === undefined);
  }

  test.each([{}, { id: ID }])('returns the budget afterwards, if no write was sent', async (asked) => {
    const costs = { ...budget(1), ...ONCE };
    expect(await a.sign(costs, { ...asked, whileQueued: () => cut(a) })).toBe('STATE_UNAVAILABLE');
    expect(await used(b)).toBe(1);
    await reconnect(a);
    await expect.poll(() => used(b), { timeout: 60_000 }).toBe(0);
  });

  test('leaves the budget spent if a retry at another broker has taken it over meanwhile', async () => {
    expect(await a.sign(budget(1), { id: ID, whileQueued: () => cut(a) })).toBe('STATE_UNAVAILABLE');
    expect(await b.sign(budget(1), { id: ID })).toBe('a');
    await reconnect(a);
    await stop(a);
    expect(await used(b)).toBe(1);
  });

  test("leaves the budget spent if that retry's record has been pruned too", async () => {
    expect(await a.sign(budget(1), { id: ID, whileQueued: () => cut(a) })).toBe('STATE_UNAVAILABLE');
    expect(await b.sign(budget(1), { id: ID })).toBe('a');
    await pruneAll(b);
    await reconnect(a);
    await stop(a);
    expect(await used(b)).toBe(1);
  });

  test('keeps the budget for the retry if a write was sent and not acknowledged', async () => {
    const whileQueued = async () => {
      a.member.line.mishap = 'held up';
    };
    expect(await a.sign(budget(1), { id: ID, whileQueued })).toBe('STATE_UNAVAILABLE');
    await reconnect(a);
    await stop(a);
    expect(await used(b)).toBe(1);
    expect(await b.sign(budget(1), { id: ID })).toBe('a');
    expect(await used(b)).toBe(1);
  });
});

describe('a retry at another broker', () => {
  test('signs the same bytes as the original request and uses no more budget, even if the original exhausted the budget', async () => {
    const costs = { ...budget(1), ...ONCE };
    for (const one of [a, b, c, a])
      expect(await one.sign(costs, { id: ID, isBuilt: true })).toBe('a built by a');
    expect(await used(c)).toBe(1);
    expect(await b.sign(costs, { id: randomBytes(16) })).toBe('RATE_LIMITED');
  });

  test("returns the first broker's result, even though the original request used up the rate limit", async () => {
    const costs = { limits: [limit(1, 3_600_000)] };
    for (const one of [a, b]) expect(await one.sign(costs, { id: ID, isBuilt: true })).toBe('a built by a');
    expect(await c.sign(costs, { id: randomBytes(16) })).toBe('RATE_LIMITED');
  });

  test('succeeds during a database outage if the broker has already reserved part of the cluster-wide rate limit', async () => {
    const costs = { limits: [limit(100_000, 3_600_000)] };
    await a.sign(costs);
    await cut(a);
    expect(await a.sign(costs, { id: ID })).toBe('a');
  });

  test('concurrent retries at three brokers count once against the budget, and all sign the same content', async () => {
    for (let round = 1; round <= 5; round++) {
      const asked = { id: randomBytes(16), isBuilt: true };
      const answers = await Promise.all([a, b, c].map((one) => one.sign(budget(100), asked)));
      expect(answers[0]).toMatch(/^a built by/);
      expect(answers).toEqual([answers[0], answers[0], answers[0]]);
      expect(await used(a)).toBe(round);
    }
  });

  test('counts once against the budget if the retry signs and the original attempt then fails', async () => {
    const token = async () => {
      expect(await b.sign(budget(1), { id: ID })).toBe('a');
      return 'no' as const;
    };
    let asked = 0;
    expect(await a.sign(budget(1), { id: ID, token: () => (asked++ === 0 ? token() : 'yes') })).toBe('a');
    expect(await used(c)).toBe(1);
  });

  test('builds no second content for an attempt that was queued until the record was pruned', async () => {
    let isFirst = true;
    const whileQueued = async () => {
      if (!isFirst) return;
      isFirst = false;
      expect(await b.sign(budget(1), { id: ID, isBuilt: true })).toBe('a built by b');
      await pruneAll(b);
    };
    expect(await a.sign(budget(1), { id: ID, isBuilt: true, whileQueued })).toBe('BUSY');
    expect(await a.sign(budget(1), { id: ID, isBuilt: true })).toBe('RATE_LIMITED');
  });

  test('counts against the budget if the original request failed and was refunded', async () => {
    const token = async () => {
      await b.member.cluster.catchUp();
      return 'no' as const;
    };
    expect(await a.sign(budget(1), { id: ID, token })).toBe('TOKEN_UNREACHABLE');
    expect(await b.sign(budget(1), { id: ID })).toBe('a');
    expect(await used(c)).toBe(1);
  });

  test('rejects a different request with the same id', async () => {
    await a.sign(budget(9), { id: ID });
    expect(await b.sign(budget(9), { id: ID, content: 'b' })).toBe('REQUEST_INVALID');
    expect(await used(c)).toBe(1);
  });
});

describe('broker startup', () => {
  test('starts without the shared database, and queues no usage records that were already replicated', async () => {
    await b.sign(budget(9));
    await a.sign({ ...budget(9), ...ONCE });
    await stop(a);
    const journal = Object.assign(all.database.connect(), { isCut: true });
    a.member.store.sql('DELETE FROM log_progress').run();
    a = await open(await all.start('a', { store: a.member.store, journal }), a.log);
    expect(warningsOf(a.differences.alarms())).toEqual([]);
    expect(a.member.store.sql('SELECT call FROM cluster_unsent').all()).toEqual([]);
  });

  test('a guard that requires increasing values accepts, after a restart, a value that another broker reserved but never signed', async () => {
    const token = () => stop(a).then(() => 'no' as const);
    const seen = () => a.member.cluster.catchUp().then(token);
    expect(await b.sign(rising(7n), { token: seen })).toBe('TOKEN_UNREACHABLE');
    expect(a.log.of('log')).toHaveLength(1);
    a = await open(await all.start('a', { store: a.member.store }), a.log);
    expect(await a.sign(rising(7n), { content: 'b' })).toBe('b');
  });

  test('restores usage that the shared database lost from the audit log, so spent budgets and guard values stay spent', async () => {
    await a.sign({ ...budget(1), ...ONCE });
    await using lost = new MemoryCluster(['a', 'b']);
    const [first, second] = (await lost.startAll()) as [MemoryMember, MemoryMember];
    first.line.isCut = true;
    const [restored, other] = [await open(first, a.log), await open(second)];
    expect(warningsOf(restored.differences.alarms())).not.toEqual([]);
    first.line.isCut = false;
    await once(first, () => first.cluster.writeBlockedReason === undefined);
    expect(await restored.sign(budget(1))).toBe('RATE_LIMITED');
    expect(await other.sign(ONCE, { content: 'b' })).toBe('POLICY_DENIED');
    await Promise.all([stop(restored), stop(other)]);
  });
});

test('only the leader deletes stored idempotency records, and only when some have expired', async () => {
  const row = { subject: 's', id: ID, digest: ID, at: Date.now(), body: '{}', result: null };
  await new SqliteWriter(a.member.store).write([{ kind: 'put-request', row }]);
  await b.member.cluster.catchUp();
  const prune = ({ member }: Consuming, inMs: number) =>
    pruneRequests(portOf(RequestRows, member.store), member.cluster)(row.at + inMs);
  const { version } = all.database.head;
  await prune(a, 3_600_000);
  await prune(b, 2 * 86_400_000);
  expect(all.database.head.version).toBe(version);
  await prune(a, 2 * 86_400_000);
  expect(new RequestRows(a.member.store).find('s', ID)).toBeUndefined();
});
