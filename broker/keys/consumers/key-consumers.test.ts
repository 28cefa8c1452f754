import { beforeEach, describe, expect, it } from 'vitest';
import { awkward } from '../../../test/fakes/cluster/awkward-store.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { asPort } from '../../state/sqlite/port.ts';
import { ConsumerRows, type ConsumerStore } from '../../state/tables/consumer-rows.ts';
import { type ConsumerLimits, KeyConsumers } from './key-consumers.ts';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const KEY = 'a/jwt';
const NOTHING = { workloads: [], hasOthers: false };

let now: number;
let store: ConsumerStore;
let due: { readonly at: number; readonly run: () => void }[];
let said: string[];
let consumers: KeyConsumers;

const open = (limits?: ConsumerLimits) =>
  KeyConsumers.open({
    store,
    now: () => now,
    after: (milliseconds, run) => {
      const timer = { at: now + milliseconds, run };
      due.push(timer);
      return () => {
        due = due.filter((one) => one !== timer);
      };
    },
    log: (_level, message) => void said.push(message),
    limits,
  });

/** Advances the clock and runs the timers that are due. */
function pass(milliseconds: number): void {
  now += milliseconds;
  const ready = due.filter(({ at }) => at <= now);
  due = due.filter(({ at }) => at > now);
  for (const { run } of ready) run();
}

beforeEach(async () => {
  now = Date.parse('2026-03-01T12:00:00Z');
  store = asPort(new ConsumerRows(new StateStore(':memory:')));
  due = [];
  said = [];
  consumers = await open();
});

const unaware = (version = 2, key = KEY) => consumers.unawareOf(key, version, now - 7 * DAY);
const names = (version = 2) => unaware(version).workloads;

describe('consumers that block a rotation', () => {
  it('does not wait for a workload that only signs', () => {
    consumers.used('signer', {}, KEY, 1, false);
    expect(unaware()).toEqual(NOTHING);
    expect(consumers.of(KEY).consumers).toEqual([
      { workload: 'signer', usedAt: now, versions: [1], lookedAt: 0, knownVersion: 0, clients: [] },
    ]);
  });

  it('a workload that fetches the public key or requests a specific version blocks the rotation until it fetches the new version', () => {
    const [verifier, pinning] = [{}, {}];
    consumers.looked('verifier', verifier, KEY, 1);
    consumers.used('pinning', pinning, KEY, 1, true);
    expect(names()).toEqual(['pinning', 'verifier']);
    expect(unaware(2, 'a/other'), 'of another key').toEqual(NOTHING);
    consumers.looked('verifier', verifier, KEY, 2);
    consumers.recordKeyFetch('pinning', pinning, KEY, 2);
    expect(names()).toEqual([]);
    // It keeps using the old version, but knows about the new one.
    consumers.used('pinning', pinning, KEY, 1, true);
    expect(names()).toEqual([]);
  });

  it('waits until every recently seen process of a workload has fetched the new key version', () => {
    const [quick, slow] = [{}, {}];
    for (const replica of [quick, slow]) consumers.looked('verifier', replica, KEY, 1);
    consumers.looked('verifier', quick, KEY, 2);
    expect(names()).toEqual(['verifier']);
    pass(HOUR);
    consumers.looked('verifier', quick, KEY, 2);
    expect(names()).toEqual([]);
    consumers.looked('verifier', slow, KEY, 1);
    expect(names()).toEqual(['verifier']);
  });

  it('waits for a workload that last fetched the old public key two days ago, but not eight days ago', () => {
    consumers.looked('daily', {}, KEY, 1);
    pass(2 * DAY);
    expect(names()).toEqual(['daily']);
    pass(6 * DAY);
    expect(names()).toEqual([]);
  });

  it('does not wait for a workload that only watches a symmetric key for changes and depends on no particular version', () => {
    consumers.recordKeyFetch('watcher', {}, KEY, 1);
    expect(consumers.of(KEY).consumers).toEqual([]);
  });
});

describe("an agent's hold on a key version, which delays rotation", () => {
  const hold = (version, holder = 'one', holds = true) =>
    consumers.held('web', {}, KEY, version, holder, holds);

  it.each([false, true])(
    'only the agent that placed the hold can release it, from any connection (broker restarted: %s)',
    async (isRestarted) => {
      hold(1);
      consumers.used('web', {}, KEY, 1, true);
      consumers.looked('web', {}, KEY, 2);
      hold(2, 'replica');
      if (isRestarted) {
        await consumers.close();
        consumers = await open();
      }
      expect(names()).toEqual(['web']);
      hold(2);
      expect(names()).toEqual([]);
    },
  );

  it('a stopped agent that was using the old key version blocks the rotation until its replacement uses the new version', () => {
    hold(1);
    pass(DAY);
    consumers.looked('web', {}, KEY, 2);
    expect(names()).toEqual(['web']);
    hold(2, 'successor');
    expect(names()).toEqual([]);
  });

  it('stops delaying a rotation for an agent once the key is configured to wait for explicit confirmation instead', () => {
    hold(1);
    hold(1, 'one', false);
    expect(names()).toEqual([]);
  });

  it('a short-lived job that never used the key stops delaying its rotation after 15 s', () => {
    consumers.leased('web', {}, KEY, 1, 'one');
    expect(names()).toEqual(['web']);
    pass(15_000);
    expect([names(), consumers.of(KEY).consumers]).toEqual([[], []]);
  });
});

describe('consumer persistence', () => {
  it("saves a workload's first fetch of a public key but not each repeat, and remembers the workload after a restart", async () => {
    let puts = 0;
    const meanwhile = async (method: string, isDone: boolean): Promise<void> => {
      if (method === 'put' && isDone) puts++;
    };
    store = awkward(store, { turns: () => 0, meanwhile });
    consumers = await open();
    const connection = {};
    consumers.looked('verifier', connection, KEY, 1);
    expect(puts, 'nobody waits for it').toBe(0);
    pass(5_000);
    await consumers.close();
    expect(puts).toBe(1);
    for (let i = 0; i < 100; i++) {
      pass(5_000);
      consumers.looked('verifier', connection, KEY, 1);
    }
    await consumers.close();
    expect(puts).toBe(1);

    consumers = await open();
    expect(names()).toEqual(['verifier']);
    consumers.looked('verifier', {}, KEY, 2);
    expect(names(), 'a replica of before may still have the old ones').toEqual(['verifier']);
    pass(2 * HOUR);
    expect(names()).toEqual([]);
  });

  it("saves the record of a workload's public key fetch once the database recovers from a failed write", async () => {
    let isAway = true;
    const inner = store;
    store = awkward(inner, { isAway: (method) => method === 'put' && isAway, turns: () => 0 });
    consumers = await open();
    consumers.looked('verifier', {}, KEY, 1);
    await consumers.close();
    expect(said).toHaveLength(1);
    isAway = false;
    await consumers.close();
    expect(await inner.latest(9)).toMatchObject([{ workload: 'verifier', lookedAt: now }]);
  });
});

describe('a flood of workload IDs or connections', () => {
  const limits = { perKey: 3, total: 5, connections: 4 };

  it('caps the number of workloads tracked per key, but keeps a verifier that has not fetched the new key version', async () => {
    consumers = await open(limits);
    consumers.looked('verifier', {}, KEY, 1);
    for (let i = 0; i < 50; i++) consumers.used(`signer-${i}`, {}, KEY, 1, false);
    expect(consumers.of(KEY)).toMatchObject({ hasOthers: true, consumers: { length: 3 } });
    expect(unaware()).toEqual({ workloads: ['verifier'], hasOthers: false });
    for (let i = 0; i < 50; i++) consumers.looked(`other-${i}`, {}, KEY, 2);
    expect(consumers.of(KEY).consumers).toHaveLength(3);
    expect(unaware(), 'and it is said that somebody is not known').toEqual({
      workloads: ['verifier'],
      hasOthers: true,
    });
    for (let i = 0; i < 50; i++) consumers.looked('verifier', {}, `a/${i}`, 1);
    expect(Array.from({ length: 50 }, (_, i) => consumers.of(`a/${i}`).consumers.length)).toEqual([
      1,
      1,
      ...Array.from({ length: 48 }, () => 0),
    ]);
  });

  it('evicts long-idle workloads to track new ones, and a rotation ignores evicted workloads that were not seen recently', async () => {
    consumers = await open(limits);
    for (let i = 0; i < 4; i++) consumers.looked(`job-${i}`, {}, KEY, 1);
    expect(unaware()).toEqual({ workloads: ['job-0', 'job-1', 'job-2'], hasOthers: true });
    pass(8 * DAY);
    consumers.looked('verifier', {}, KEY, 1);
    for (const isRestarted of [false, true]) {
      if (isRestarted) {
        await consumers.close();
        consumers = await open({ ...limits, perKey: 1 });
      }
      expect(unaware()).toEqual({ workloads: ['verifier'], hasOthers: false });
      expect(consumers.unawareOf(KEY, 2, now - 9 * DAY)).toMatchObject({ hasOthers: true });
    }
  });

  it('one connection that has not fetched the new key version blocks the rotation for an hour, even among hundreds that have', async () => {
    consumers = await open(limits);
    consumers.looked('verifier', {}, KEY, 1);
    for (let i = 0; i < 500; i++) consumers.looked('verifier', {}, KEY, 2);
    expect(names()).toEqual(['verifier']);
    pass(HOUR);
    consumers.looked('verifier', {}, KEY, 2);
    expect(names()).toEqual([]);
  });
});

describe('client versions and algorithms declared by workloads', () => {
  const state = (client: string, ...accepts: string[]) => consumers.looked('w', { client }, KEY, 1, accepts);
  const shown = () => consumers.of(KEY).consumers[0];

  it("reports only the algorithms that all of a workload's replicas accepted in the last hour, even after a restart", async () => {
    state('sdk/1', 'ES256');
    await consumers.close();
    pass(1000);
    state('sdk/2', 'ES384', 'ES256');
    await consumers.close();
    consumers = await open();
    expect(shown()).toMatchObject({ clients: ['sdk/2', 'sdk/1'], accepts: ['ES256'] });
    pass(DAY);
    expect(shown()).toMatchObject({ clients: ['sdk/2'], accepts: ['ES256', 'ES384'] });
    expect([2 * DAY, HOUR].map((ms) => consumers.verifiersOf(KEY, ms).verifiers.length)).toEqual([1, 0]);
  });

  it('stores only four client versions for a workload that declares dozens, and keeps its strictest list of accepted algorithms', async () => {
    state('honest', 'ES256');
    const others = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512'];
    for (let i = 0; i < 64; i++) {
      pass(1);
      state(`sdk/${i}`, 'ES256', 'ES384', `junk${i}`, ...others.filter((_, bit) => (i >> bit) & 1));
    }
    await consumers.close();
    expect(shown()).toMatchObject({ clients: { length: 4 }, accepts: ['ES256'] });
    expect((await store.latest(1))[0]?.stated.length).toBeLessThan(500);
  });

  it("records the SDK versions of a workload that only signs, without listing it among the key's verifiers", () => {
    for (const client of ['sdk/1', 'sdk/2']) consumers.used('w', { client }, KEY, 1, false);
    expect(shown()).toMatchObject({ clients: ['sdk/2', 'sdk/1'], accepts: undefined });
    expect(consumers.verifiersOf(KEY, DAY)).toEqual({ verifiers: [], hasOthers: false });
  });
});

describe('signers after a restart', () => {
  it('are only the workloads that pinned the version', async () => {
    for (const workload of ['reader', 'signer']) consumers.used(workload, {}, KEY, 1, false);
    await consumers.close();
    pass(1000);
    consumers.used('signer', {}, KEY, 1, true, false);
    await consumers.close();
    expect((await open()).signersOf(KEY, 1, now - HOUR)).toEqual(['signer']);
  });

  it('include every user whose stored row has no pins', async () => {
    const stated = '{"clients":[],"lists":[],"silentAt":0}';
    await store.put([{ key: KEY, workload: 'old', version: 1, usedAt: now, lookedAt: 0, stated }]);
    expect((await open()).signersOf(KEY, 1, now - HOUR)).toEqual(['old']);
  });
});
