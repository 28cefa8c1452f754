// @module-tag heavy

/** When a device is slow, requests wait in the broker, where workloads share its time. */

import { beforeEach, describe, expect, it, vi } from 'vitest';
import { callFor } from '../../test/fakes/key-use/key-use-fixture.ts';
import { inTime } from '../../test/fakes/tokens/half-working.ts';
import { timedTokens } from '../../test/fakes/tokens/timed-device.ts';

const world = timedTokens();
const SESSIONS = 8;

function setDevices(width: number, ms: number): void {
  for (const device of [world.one, world.two]) Object.assign(device, { width, ms: () => ms });
}

/** Returns the number of calls in the first token's worker, every 10 ms of the load. */
async function callsDuring(...loads: Parameters<typeof world.run>): Promise<number[]> {
  const seen: number[] = [];
  const watch = setInterval(() => seen.push(world.fixture.tokens[0].inFlight), 10);
  const end = setTimeout(() => clearInterval(watch), 1000 * loads[0].seconds);
  await world.run(...loads);
  clearTimeout(end);
  clearInterval(watch);
  return seen;
}

const median = (values: number[]): number => values.toSorted((a, b) => a - b)[values.length >> 1];

/** Leaves each device with a limit of one call. */
async function crowd(): Promise<void> {
  setDevices(1, 400);
  await world.run({ rate: 20, seconds: 10, deadlineMs: 5000 });
}

/** Sends a burst without letting time pass, and returns how much of it has reached the tokens. */
async function admitted(): Promise<number> {
  const burst = Promise.allSettled(Array.from({ length: 16 }, () => world.sign('app/usual', 60_000)));
  await vi.advanceTimersByTimeAsync(1);
  const count = 16 - world.fixture.pool.waiting;
  await inTime(burst);
  return count;
}

beforeEach(() => {
  for (const token of world.fixture.tokens) token.capacity = SESSIONS;
});

describe('the calls in a token', () => {
  it.each([1, 3])('fall to the %i that a slow device runs at once', async (width) => {
    setDevices(width, 600);
    const calls = await callsDuring({ rate: 30, seconds: 30, deadlineMs: 5000 });
    expect(median(calls.slice(-1500))).toBe(width);
  });

  it('stay while they take under 500 ms, although the device queues them', async () => {
    setDevices(1, 50);
    const calls = await callsDuring({ rate: 120, seconds: 6, deadlineMs: 5000 });
    expect(Math.min(...calls.slice(100))).toBeGreaterThanOrEqual(SESSIONS);
  });

  it('fall below that time if they outlast their callers', async () => {
    setDevices(1, 50);
    const [failed] = await world.run({ rate: 60, seconds: 15, deadlineMs: 250 });
    expect(15 * 60 - failed.length).toBeGreaterThan(0.8 * 15 * 40);
  });

  it('stay on a slow device that runs them all at once', async () => {
    setDevices(SESSIONS, 800);
    const calls = await callsDuring({ rate: 60, seconds: 40, deadlineMs: 5000 });
    const busy = calls.slice(1500).map((count) => Math.min(count, SESSIONS));
    expect(busy.reduce((sum, count) => sum + count) / busy.length).toBeGreaterThan(0.95 * SESSIONS);
  });

  it('rise within two seconds once the device is fast', async () => {
    await crowd();
    setDevices(SESSIONS, 10);
    await world.run({ rate: 20, seconds: 2 });
    expect(await admitted()).toBe(16);
  });

  it('rise if the device stays slow, but runs more at once', async () => {
    await crowd();
    setDevices(SESSIONS, 400);
    const calls = await callsDuring({ rate: 60, seconds: 30, deadlineMs: 5000 });
    expect(median(calls.slice(-500))).toBeGreaterThanOrEqual(SESSIONS);
  });

  it('rise after an idle time', async () => {
    await crowd();
    expect(await admitted()).toBe(2);
    await vi.advanceTimersByTimeAsync(10_000);
    expect(await admitted()).toBe(16);
  });

  it('do not fall after a pause of the devices', async () => {
    setDevices(SESSIONS, 10);
    setTimeout(setDevices, 1000, SESSIONS, 2000);
    setTimeout(setDevices, 1100, SESSIONS, 10);
    await world.run({ rate: 300, seconds: 3.2, deadlineMs: 5000 });
    expect(await admitted()).toBe(16);
  });

  it('do not fall during a key generation', async () => {
    for (const token of world.fixture.tokens) token.isGeneratingKey = true;
    await crowd();
    for (const token of world.fixture.tokens) token.isGeneratingKey = false;
    expect(await admitted()).toBeGreaterThan(SESSIONS);
  });

  it('do not include one that has stalled', async () => {
    await crowd();
    setDevices(2, 9000);
    const stalled = Promise.allSettled([1, 2].map(() => world.sign('app/usual', 60_000)));
    await vi.advanceTimersByTimeAsync(1);
    setDevices(2, 400);
    // Without a peer, no second attempt hides the stall.
    const only = new Set(['serial-one']);
    const start = performance.now();
    const binding = await inTime(
      Promise.resolve(world.fixture.pool.choose('other', undefined, callFor(5000), undefined, only)),
    );
    world.fixture.pool.release(binding);
    expect(performance.now() - start).toBeLessThan(1500);
    await inTime(stalled);
  });

  it('fall although other clients keep calls in the device too', async () => {
    setDevices(1, 400);
    let isOver = false;
    const otherClient = async (device): Promise<void> => {
      while (!isOver)
        await new Promise((resolve) => setTimeout(resolve, device.schedule(400) - performance.now()));
    };
    const others = [world.one, world.one, world.two, world.two].map(otherClient);
    const calls = await callsDuring({ rate: 20, seconds: 60, deadlineMs: 3000 });
    isOver = true;
    await inTime(Promise.all(others));
    expect(median(calls.slice(-3000))).toBeLessThanOrEqual(3);
  });
});

describe('a quiet workload with a cheap key', () => {
  /** The fixture's policy has one workload, so each key stands for one. */
  function makeCostly(ms: number): void {
    const { pool } = world.fixture;
    const choose = pool.choose.bind(pool);
    vi.spyOn(pool, 'choose').mockImplementation((_, version, ...rest) =>
      choose(version.name, version, ...rest),
    );
    for (const device of [world.one, world.two])
      Object.assign(device, { width: 1, ms: world.only('app/rare', ms, 10) });
  }

  it.each([850, 50])('loses nothing beside a flood of a key that takes %i ms', async (ms) => {
    makeCostly(ms);
    const flood = world.run({ key: 'app/rare', rate: 6000 / ms, seconds: 30, deadlineMs: 5000 });
    await new Promise((resolve) => setTimeout(resolve, 15_000));
    const [[failed]] = await Promise.all([world.run({ rate: 45, seconds: 15, deadlineMs: 5000 }), flood]);
    expect(failed).toEqual([]);
  });

  it.each([7, 8, 9])('loses nothing when a flood of %i a second begins', async (rate) => {
    makeCostly(850);
    await world.run({ rate: 12, seconds: 4 });
    const costly = { key: 'app/rare', rate, seconds: 12, deadlineMs: 5000 };
    const [, failed] = await world.run(costly, { rate: 12, seconds: 12, deadlineMs: 5000 });
    expect(failed).toEqual([]);
  });
});

it('refuses by slow calls whose callers have left', async () => {
  // A trial would give an estimate too.
  for (const token of world.fixture.tokens)
    vi.spyOn(world.fixture.pool.health(token), 'doubt').mockReturnValue();
  setDevices(SESSIONS, 900);
  await world.run({ rate: 20, seconds: 3, deadlineMs: 100 });
  const [failed] = await world.run({ rate: 100, seconds: 1, deadlineMs: 300 });
  expect(failed.filter((reason) => reason === 'BUSY').length).toBeGreaterThan(50);
  await vi.advanceTimersByTimeAsync(2000);
});

it('makes no second attempts once every token is that slow', async () => {
  setDevices(1, 400);
  await world.run({ rate: 3, seconds: 5 });
  const { log } = world.fixture;
  const before = log.uses.length;
  const [failed] = await world.run({ rate: 3, seconds: 3 });
  expect(failed).toEqual([]);
  expect(log.uses.slice(before).filter(({ attempts }) => attempts.length > 1)).toEqual([]);
});
