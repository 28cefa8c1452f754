// @module-tag heavy

/** Tests rate limit windows across three brokers with skewed clocks, in simulated time. */

import * as fc from 'fast-check';
import { afterEach, describe, expect, test } from 'vitest';
import type { Limit } from '../../../../../policy/decision.ts';
import { ABSENCE } from '../../../../../test/fakes/cluster/absences.ts';
import { MemoryCluster, type MemoryMember, once } from '../../../../../test/fakes/cluster/memory-cluster.ts';
import { runsOf } from '../../../../../test/fakes/runner/property-runs.ts';
import { Failure } from '../../../../common/errors/failure.ts';
import { portOf } from '../../../../state/sqlite/port.ts';
import { AbsenceRows } from '../../../../state/tables/absence-rows.ts';
import { leaseMs } from '../../../../state/tables/window-rows.ts';
import { SqliteWriter } from '../../../../state/tables/writes.ts';
import { type Admission, MemoryLimits } from '../memory-limits.ts';
import { SharedLimits } from './shared-limits.ts';

const MINUTE = 60_000;
const limitOf = (max: number, perMs = MINUTE): Limit => ({
  id: 'r/limit',
  max,
  perMs,
  by: 'rule',
  unit: 'calls',
  window: 'smooth',
});

class Broker {
  readonly #world: World;
  member!: MemoryMember;
  limits!: SharedLimits;
  #now!: () => number;

  constructor(world: World, member: MemoryMember, skewMs: number) {
    this.#world = world;
    this.#open(member, skewMs);
  }

  #open(member: MemoryMember, skewMs: number): void {
    const now = (): number => this.#world.time + skewMs;
    const own = new MemoryLimits({ state: new SqliteWriter(member.store), startedMs: now() });
    const onError = (_: string, cause: unknown) => void this.#world.errors.push(cause);
    this.#now = now;
    this.member = member;
    this.limits = new SharedLimits({ ...member, own, now, maxSubjects: 20, onError });
  }

  async consume(limit: Limit, amount = 1, subject = ''): Promise<Admission | string> {
    try {
      return await this.limits.consume([{ limit, subject, amount }], this.#now());
    } catch (error) {
      if (error instanceof Failure) return error.reason;
      throw error;
    }
  }

  /** Consumes until refused. Returns the number admitted and the refusal. */
  async drain(limit: Limit, most = Number.POSITIVE_INFINITY): Promise<[number, (Admission | string)?]> {
    for (let count = 0; count < most; count++) {
      const answer = await this.consume(limit);
      if (!isAdmitted(answer)) return [count, answer];
    }
    return [most];
  }

  async giveBack(admission: Admission & { ok: true }): Promise<void> {
    admission.release();
    await new SqliteWriter(this.member.store).write(admission.returns);
  }

  async cut(isCut: boolean): Promise<void> {
    this.member.line.isCut = isCut;
    await once(this.member, () => (this.member.cluster.writeBlockedReason !== undefined) === isCut);
  }

  /** Restarts with no record of its own uses, as if its audit log were lost too. */
  async restart(skewMs: number, how: 'killed' | 'stopped'): Promise<void> {
    const { all } = this.#world;
    const { store, cluster } = this.member;
    if (how === 'stopped') await this.limits.close();
    await all.stop(this.member);
    this.#open(await all.start(cluster.origin, { store }), skewMs);
  }
}

class World {
  readonly all = new MemoryCluster();
  readonly errors: unknown[] = [];
  time = 1_000_000;
  brokers!: readonly [Broker, Broker, Broker];

  static async start(): Promise<World> {
    const world = new World();
    const members = await world.all.startAll();
    const broker = (i: number) => new Broker(world, members[i]!, (i - 1) * 90_000);
    world.brokers = [broker(0), broker(1), broker(2)];
    return world;
  }

  /** Lets connected brokers catch up, advances time, and lets them run due work. */
  async pass(ms: number): Promise<void> {
    await this.#poll();
    this.time += ms;
    await this.#poll();
  }

  async #poll(): Promise<void> {
    const inTouch = this.brokers.filter(({ member }) => !member.line.isCut);
    // A broker that just lost a response fails here, and reconnects shortly afterwards.
    const look = ({ member }: Broker): Promise<void> =>
      member.cluster
        .catchUp()
        .catch(() => once(member, () => member.cluster.writeBlockedReason === undefined));
    // Repeat until no broker writes, because one response can trigger another request.
    for (let quiet = 0; quiet < 2;) {
      const { version } = this.all.database.head;
      await Promise.all(inTouch.map(look));
      quiet = version === this.all.database.head.version ? quiet + 1 : 0;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.all[Symbol.asyncDispose]();
    expect(this.errors).toEqual([]);
  }
}

function isAdmitted(answer: Admission | string | undefined): answer is Admission & { ok: true } {
  return typeof answer === 'object' && answer.ok;
}

describe('a rate limit while a member is absent', () => {
  async function withAbsence(): Promise<World> {
    const world = await World.start();
    await portOf(AbsenceRows, world.brokers[0].member.store).begin(['gone'], ABSENCE);
    await world.pass(0);
    return world;
  }

  test('is full for one period, and says when to retry, also at a broker that has just started', async () => {
    await using world = await withAbsence();
    const [a, b] = world.brokers;
    await world.pass(MINUTE - 5000);
    await b.restart(0, 'killed');
    const refusal = { ok: false, retryAfterMs: 6000 };
    expect(await a.drain(limitOf(3))).toMatchObject([0, refusal]);
    expect(await b.drain(limitOf(3))).toMatchObject([0, refusal]);
    await world.pass(6000);
    expect((await b.drain(limitOf(3)))[0]).toBe(3);
  });

  test("keeps the absent member's largest lease unavailable until that has left the window", async () => {
    await using world = await withAbsence();
    const [a] = world.brokers;
    expect((await a.drain(limitOf(80)))[0]).toBe(0);
    await world.pass(MINUTE);
    expect((await a.drain(limitOf(80)))[0]).toBe(70);
    await world.pass(leaseMs(MINUTE));
    expect((await a.drain(limitOf(80)))[0]).toBe(10);
  });

  test('reopens when the member returns, unless its lost records used that limit', async () => {
    await using world = await withAbsence();
    const [a] = world.brokers;
    const losses = { windows: [{ counter: 'r/limit', forMs: MINUTE }], dropped: [] };
    await portOf(AbsenceRows, a.member.store).end('gone', [ABSENCE.epoch], losses);
    expect((await a.drain({ ...limitOf(3), id: 'other/limit' }))[0]).toBe(3);
    expect((await a.drain(limitOf(3)))[0]).toBe(0);
    await world.pass(MINUTE);
    expect(new AbsenceRows(a.member.store).windowHolds()).toEqual([]);
  });
});

describe('a cluster-wide rate limit', () => {
  let world: World;
  const start = async () => {
    world = await World.start();
    return world.brokers;
  };
  afterEach(() => world[Symbol.asyncDispose]());

  test.each([10, 1000])('admits exactly %i uses per window, and again after `retry_after`', async (max) => {
    const [a, b, c] = await start();
    const limit = limitOf(max);
    await a.drain(limit, 3);
    await b.drain(limit, 2);
    // The last broker reclaims the others' unused leases.
    const [count, refusal] = await c.drain(limit);
    expect([count, refusal]).toEqual([max - 5, { ok: false, limit, retryAfterMs: MINUTE }]);
    await world.pass(MINUTE - 1);
    for (const broker of [a, b, c]) expect(await broker.consume(limit)).toMatchObject({ retryAfterMs: 1 });
    await world.pass(1);
    expect((await a.drain(limit))[0]).toBe(max);
  });

  test('a broker leases more quota in advance, so only its first request waits for the database', async () => {
    const [a] = await start();
    const limit = limitOf(1000);
    await a.consume(limit);
    const { version } = world.all.database.head;
    for (let i = 0; i < 300; i++) {
      const before = a.member.cluster.version;
      expect(await a.consume(limit)).toMatchObject({ ok: true });
      // No turn of the event loop has passed, and so no commit.
      expect(a.member.cluster.version).toBe(before);
      await a.member.cluster.catchUp();
    }
    expect(world.all.database.head.version - version).toBeLessThan(15);
  });

  test('during a database outage, a broker allows requests only from quota that it reserved earlier, until that runs out or expires', async () => {
    const [a, b] = await start();
    const limit = limitOf(100_000);
    for (const broker of [a, b]) await broker.consume(limit);
    for (const broker of [a, b]) await broker.cut(true);
    expect(await a.consume(limitOf(64))).toBe('STATE_UNAVAILABLE');
    expect(await a.drain(limit)).toEqual([99, 'STATE_UNAVAILABLE']);
    await world.pass(leaseMs(MINUTE));
    expect(await b.consume(limit)).toBe('STATE_UNAVAILABLE');
    await a.cut(false);
    expect(await a.consume(limit)).toMatchObject({ ok: true });
  });

  test('withholds the quota leased to a partitioned broker, and makes it available to others once the lease expires', async () => {
    const [a, b] = await start();
    const limit = limitOf(100);
    await a.consume(limit);
    await a.cut(true);
    expect((await b.drain(limit, 96))[0]).toBe(96);
    const waiting = b.consume(limit);
    await world.pass(1000);
    expect([await waiting, await b.consume(limit)]).toMatchObject([{ ok: false }, { ok: false }]);
    await world.pass(MINUTE + leaseMs(MINUTE));
    expect((await b.drain(limit))[0]).toBe(100);
  });

  test.each([10, 200])(
    'a restart with a fast clock neither resets nor shifts a window of %i uses',
    async (max) => {
      const [a, b, c] = await start();
      const limit = limitOf(max);
      await a.drain(limit);
      await world.pass(MINUTE / 2);
      for (const broker of [a, b, c]) await broker.restart(10 * MINUTE, broker === a ? 'killed' : 'stopped');
      for (const broker of [a, b])
        expect(await broker.consume(limit)).toMatchObject({ retryAfterMs: MINUTE / 2 });
    },
  );

  test.each([10, 200])(
    'refunds requests that were not performed, so another broker can use the full limit of %i',
    async (max) => {
      const [a, b] = await start();
      const limit = limitOf(max);
      const all = await Promise.all(Array.from({ length: max }, () => a.consume(limit)));
      await world.pass(0);
      for (const admission of all.filter(isAdmitted)) await a.giveBack(admission);
      await world.pass(1000);
      expect((await b.drain(limit))[0]).toBe(max);
    },
  );

  test('applies a lowered limit immediately', async () => {
    const [a, b] = await start();
    await a.drain(limitOf(100_000), 60);
    await b.drain(limitOf(100_000), 10);
    expect(await a.consume(limitOf(65))).toMatchObject({ ok: false });
  });

  test('caps the number of tracked callers and usage rows, and deletes expired ones', async () => {
    const [a] = await start();
    const limit = limitOf(1_000_000);
    const answers = await Promise.all(Array.from({ length: 21 }, (_, i) => a.consume(limit, 1, `${i}`)));
    expect(answers.filter((answer) => !isAdmitted(answer))).toEqual(['BUSY']);
    const rows = () => a.member.store.sql('SELECT subject FROM window_use').all();
    for (let i = 0; i < 30; i++) await a.consume(limit, 20_000, '0');
    expect(rows().length).toBeLessThan(23);
    for (let i = 0; i < 5; i++) await world.pass(MINUTE / 2);
    expect([a.limits.size, rows()]).toEqual([0, []]);
    const { version } = world.all.database.head;
    await world.pass(MINUTE);
    expect(world.all.database.head.version).toBe(version);
  });
});

test('a cluster never exceeds a rate limit during broker crashes and disconnections, and regains the full quota afterwards', async () => {
  const at = fc.nat(2);
  const event = fc.oneof(
    {
      weight: 8,
      arbitrary: fc.record({
        is: fc.constant('use'),
        at,
        count: fc.integer({ min: 1, max: 60 }),
        amount: fc.integer({ min: 1, max: 3 }),
        back: fc.nat(3),
      }),
    },
    {
      weight: 5,
      arbitrary: fc.record({
        is: fc.constant('pass'),
        ms: fc.constantFrom(1, 900, 9000, 19_000, 31_000, MINUTE - 1),
      }),
    },
    { weight: 3, arbitrary: fc.record({ is: fc.constantFrom('cut', 'mend', 'answer lost'), at }) },
    {
      weight: 1,
      arbitrary: fc.record({ is: fc.constant('kill'), at, skewMs: fc.constantFrom(-90_000, 90_000) }),
    },
  );
  const history = fc.array(event, { minLength: 10, maxLength: 25 });
  await fc.assert(
    fc.property(fc.constantFrom(20, 65, 200), history, async (max, events) => {
      await using world = await World.start();
      const limit = limitOf(max);
      /** Each was admitted at some moment between the two times. */
      const uses: { asked: number; answered: number; amount: number }[] = [];
      const use = async (broker: Broker, amount: number, isGivenBack: boolean): Promise<void> => {
        const asked = world.time;
        const answer = await broker.consume(limit, amount);
        if (!isAdmitted(answer)) return;
        if (isGivenBack && answer.returns.length === 0) answer.release();
        else uses.push({ asked, answered: world.time, amount });
      };
      for (const one of events) {
        if (one.is === 'pass') {
          await world.pass(one.ms);
          continue;
        }
        const broker = world.brokers[one.at]!;
        if (one.is === 'use') {
          // Not awaited, because some requests block until time advances.
          for (let i = 0; i < one.count; i++) void use(broker, one.amount, i < one.back);
          await world.pass(0);
        } else if (one.is === 'kill') await broker.restart(one.skewMs, 'killed');
        else if (one.is === 'answer lost') broker.member.line.mishap = 'answer lost';
        else await broker.cut(one.is === 'cut');
      }
      for (const broker of world.brokers) {
        broker.member.line.mishap = undefined;
        await broker.cut(false);
      }
      for (let i = 0; i < 4; i++) await world.pass(MINUTE + leaseMs(MINUTE));
      for (const { asked: from } of uses) {
        const within = uses.filter(({ asked, answered }) => asked >= from && answered < from + MINUTE);
        expect(within.reduce((sum, { amount }) => sum + amount, 0)).toBeLessThanOrEqual(max);
      }
      expect(await world.brokers[0].consume(limit, max)).toMatchObject({ ok: true });
    }),
    { numRuns: runsOf(12) },
  );
});
