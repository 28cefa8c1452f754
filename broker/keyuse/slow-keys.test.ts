// @module-tag heavy

/** Slowness belongs to an operation of a key version on a token, and ranks the tokens. */

import { describe, expect, it, vi } from 'vitest';
import { callFor, failureOf } from '../../test/fakes/key-use/key-use-fixture.ts';
import { expectAlarm } from '../../test/fakes/monitoring/alarms.ts';
import { inTime, NEAR_MS } from '../../test/fakes/tokens/half-working.ts';
import { type Load, timedTokens } from '../../test/fakes/tokens/timed-device.ts';
import { MAX_PAUSE_MS, MAX_SLOW_PAUSE_MS } from '../keys/tokens/token-trials.ts';

const world = timedTokens();
const freeze = (subject: string) =>
  world.fixture.freezes.put({ kind: 'token', subject, reason: 'r', by: 'b', since: 's' });
const requestsOn = ({ ran }: typeof world.one) => ran.filter(({ isOwn }) => !isOwn).length;
const RARE = { key: 'app/rare', rate: 1, seconds: 30 };

describe('a key that is slow on one token', () => {
  it('costs no request of another key that needs both tokens', async () => {
    world.one.ms = world.only('app/rare', 6000, 100);
    world.two.ms = () => 100;
    const [usual] = await world.run({ rate: 54, seconds: 30 }, { ...RARE, rate: 1 / 3 });
    expect(usual).toEqual([]);
    expect([...world.raised]).toEqual(['replica-slow']);
  });

  it("costs no request of a burst that begins while its call is the token's only one", async () => {
    for (const device of [world.one, world.two]) device.ms = () => 100;
    const stalled = await world.fixture.pool.choose(
      'a',
      undefined,
      callFor(),
      undefined,
      new Set(['serial-one']),
    );
    await vi.advanceTimersByTimeAsync(2000);
    expect(await world.run({ rate: 60, seconds: 6 })).toEqual([[]]);
    world.fixture.pool.release(stalled);
  });

  it('moves to the other token, is named in a warning, and returns by itself', async () => {
    world.one.ms = world.only('app/rare', 3000);
    expect(await world.run(RARE)).toEqual([[]]);
    const { summary } = await expectAlarm('replica-slow', world.alarms());
    expect(summary).toContain('sign ES256 with app/rare#1 took 3000 ms');
    const before = requestsOn(world.one);
    await world.run({ ...RARE, rate: 20, seconds: 2 });
    expect(requestsOn(world.one)).toBe(before);
    world.one.ms = () => NEAR_MS;
    await vi.advanceTimersByTimeAsync(MAX_SLOW_PAUSE_MS + 3000);
    expect(world.alarms()).toEqual([]);
    const tests = world.one.ran.length;
    await vi.advanceTimersByTimeAsync(2 * MAX_SLOW_PAUSE_MS);
    expect(world.one.ran).toHaveLength(tests);
  });

  it('is still found while requests for another key stall now and then', async () => {
    const slow = world.only('app/rare', 3000);
    let calls = 0;
    world.one.ms = (call) => Math.max(slow(call), ++calls % 15 === 0 ? 400 : 0);
    await world.run({ rate: 30, seconds: 30 }, RARE);
    expect([...world.raised]).toEqual(['replica-slow']);
  });

  it('is found although its own calls fill many sessions', async () => {
    for (const token of world.fixture.tokens) token.capacity = 32;
    for (const device of [world.one, world.two]) device.ms = () => 100;
    await world.run({ rate: 50, seconds: 5 });
    freeze('two');
    world.one.ms = world.only('app/rare', 3000, 100);
    await world.run({ rate: 10, seconds: 10 }, { ...RARE, rate: 8, seconds: 10 });
    expect([...world.raised]).toEqual(['key-slow']);
  });

  it('is told from the other keys on a device that runs one command at a time', async () => {
    world.one.width = 1;
    world.one.ms = world.only('app/rare', 1500);
    expect(await world.run({ rate: 10, seconds: 30 }, RARE)).toEqual([[], []]);
    const slow = world.fixture.pool.health(world.fixture.token).slowOperations.all();
    expect(slow.map(({ operation }) => operation.version.name)).toEqual(['app/rare']);
    expect([...world.raised]).toEqual(['replica-slow']);
  });

  it('raises the critical alarm for that key alone if no other token serves', async () => {
    freeze('two');
    world.one.ms = world.only('app/rare', 3000);
    await world.run({ rate: 10, seconds: 15 }, { ...RARE, seconds: 15 });
    expect(world.alarms()).toMatchObject([{ id: 'key-slow', about: ['app/rare@1'] }]);
  });

  it('is forgotten once the key is destroyed', async () => {
    world.one.ms = world.only('app/rare', 3000);
    await world.run(RARE);
    vi.spyOn(world.fixture.pool.marks, 'isNeeded').mockReturnValue(false);
    await vi.advanceTimersByTimeAsync(MAX_SLOW_PAUSE_MS + 3000);
    expect(world.alarms()).toEqual([]);
  });
});

it("refuses a slow key's queued requests by its trial's time, until a request shows that it is fast again", async () => {
  freeze('two');
  world.one.ms = world.only('app/rare', 3000);
  await world.run({ ...RARE, rate: 0.2, seconds: 20 });
  const queued = async () => {
    const others = Array.from({ length: 8 }, () => world.sign('app/usual'));
    const outcome = world.sign('app/rare').catch(({ reason }) => reason);
    await inTime(Promise.all(others));
    return await inTime(outcome);
  };
  expect(await queued()).toBe('BUSY');
  world.one.ms = () => NEAR_MS;
  await inTime(world.sign('app/rare'));
  expect(await queued()).toHaveProperty('signature');
});

describe('a slow token that can answer in time', () => {
  async function slowDownSecond(): Promise<void> {
    world.two.ms = () => 600;
    await world.run({ rate: 10, seconds: 10 });
    expect(world.alarms()).toMatchObject([{ id: 'token-slow', about: ['two'] }]);
  }

  it('gets the second attempt of a stalled request, unless the time is too short for it', async () => {
    await slowDownSecond();
    world.one.ms = () => 3000;
    const before = requestsOn(world.two);
    await inTime(world.sign('app/usual'));
    expect((await inTime(failureOf(world.sign('app/usual', 500)))).reason).toBe('DEADLINE_EXCEEDED');
    expect(requestsOn(world.two)).toBe(before + 1);
  });

  it('takes the work that the fast token has no room for', async () => {
    await slowDownSecond();
    const [one, two] = world.fixture.tokens;
    one.capacity = 1;
    two.capacity = 16;
    world.one.ms = () => 50;
    expect(await world.run({ rate: 35, seconds: 15 })).toEqual([[]]);
  });
});

describe('a token that is slow for everything', () => {
  it("gets no quiet workload's request because of another's long queue, before its verdict", async () => {
    const { pool, tokens } = world.fixture;
    const choose = (subject: string, only?: Set<string>) =>
      pool.choose(subject, undefined, callFor(2000), undefined, only);
    const stalled = await choose('a', new Set(['serial-two']));
    await vi.advanceTimersByTimeAsync(20_000);
    const flood = Array.from({ length: 400 }, () => Promise.resolve(choose('loud')));
    const quiet = Promise.resolve(choose('quiet'));
    const served = flood.map(async (slot) => {
      const binding = await slot;
      await new Promise((resolve) => setTimeout(resolve, 100));
      pool.release(binding);
    });
    const ended = Promise.allSettled(served);
    const binding = await inTime(quiet);
    expect(binding.token).toBe(tokens[0]);
    for (const slot of [binding, stalled]) pool.release(slot);
    await inTime(ended);
  });

  it('is found although its patient callers miss no deadline', async () => {
    freeze('two');
    world.one.ms = () => 3000;
    expect(await world.run({ rate: 0.5, seconds: 60, deadlineMs: 30_000 })).toEqual([[]]);
    expect([...world.raised].sort()).toEqual(['key-slow', 'token-slow']);
  });

  it("is ranked by its operation's time, not by that of its faster probe", async () => {
    world.two.ms = ({ ckaId }) => (ckaId === undefined ? 600 : 5000);
    await world.run({ rate: 10, seconds: 20 });
    expect(world.fixture.pool.health(world.fixture.tokens[1]).slowMs).toBeGreaterThanOrEqual(5000);
  });

  it('is found by its keys alone if its probe stays fast', async () => {
    const keys = Array.from({ length: 8 }, (_, i) => `app/key-${i}`);
    for (const key of keys) await inTime(world.fixture.create(key, 'ES256'));
    world.one.ms = ({ ckaId }) => (ckaId === undefined ? NEAR_MS : 3000);
    await world.run(...keys.map((key) => ({ key, rate: 0.5, seconds: 90 })));
    world.raised.clear();
    await world.run({ rate: 1, seconds: 90 });
    expect([...world.raised]).toEqual(['token-slow']);
    world.one.ms = () => NEAR_MS;
    await vi.advanceTimersByTimeAsync(MAX_PAUSE_MS + 6000);
    expect(world.alarms()).toEqual([]);
  });

  it('is found although it is never idle, and raises one alarm for all its keys', async () => {
    freeze('two');
    world.one.ms = () => 3000;
    await world.run({ rate: 10, seconds: 15 }, { ...RARE, rate: 10, seconds: 15 });
    expect([...world.raised].sort()).toEqual(['key-slow', 'token-slow']);
  });
});

describe('a healthy device that runs one command at a time', () => {
  /** Returns the names of all keys that were slow during the loads, and undefined if a whole token was. */
  async function slowKeysDuring(...loads: Load[]): Promise<(string | undefined)[]> {
    for (const device of [world.one, world.two]) {
      device.width = 1;
      device.ms = world.only('app/rare', 850);
    }
    const slowKeys = new Set<string | undefined>();
    const watch = setInterval(() => {
      for (const token of world.fixture.tokens)
        for (const { version } of world.fixture.pool.fitness.slowTimes(token)) slowKeys.add(version?.name);
    }, 50);
    await world.run(...loads);
    clearInterval(watch);
    return [...slowKeys];
  }

  it('is slow for no other key of a patient workload, although the module answers the probe without the device', async () => {
    freeze('two');
    world.fixture.token.probe = async () => undefined;
    const costly = { ...RARE, rate: 2, seconds: 20, deadlineMs: 30_000 };
    expect(await slowKeysDuring(costly, { rate: 2, seconds: 20 })).toEqual(['app/rare']);
  });

  it.each([
    [1, 'random'],
    [2, 'random'],
    [1, 'token-info'],
  ])(
    'is slow for no other key of an impatient workload, with %i tokens and the probe %s',
    async (tokens, probe) => {
      if (tokens === 1) freeze('two');
      if (probe === 'token-info') {
        const settings = { profile: 'generic', overrides: { probe } };
        Object.assign(world.fixture.token, { settings, probe: async () => undefined });
      }
      const slowKeys = await slowKeysDuring({ ...RARE, rate: 8, deadlineMs: 500 }, { rate: 5, seconds: 30 });
      expect(slowKeys.filter((name) => name !== 'app/rare')).toEqual([]);
      expect(world.one.ran.some(({ isOwn }) => isOwn)).toBe(true);
    },
  );
});
