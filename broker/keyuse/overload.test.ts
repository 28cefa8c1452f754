// @module-tag heavy

/** Under overload, the tokens work for requests that can still finish. */

import { beforeEach, describe, expect, it, vi } from 'vitest';
import { API, callerOf, callFor, failureOf } from '../../test/fakes/key-use/key-use-fixture.ts';
import { inTime } from '../../test/fakes/tokens/half-working.ts';
import { timedTokens } from '../../test/fakes/tokens/timed-device.ts';
import { Failure } from '../common/errors/failure.ts';
import { STALE_MS } from '../keys/tokens/recent-times.ts';

const world = timedTokens();
const SECONDS = 20;
/** Two tokens with two sessions each, at 200 ms. */
const CAPACITY = 20;

function setMs(ms: number): void {
  for (const device of [world.one, world.two]) device.ms = () => ms;
}

beforeEach(async () => {
  for (const token of world.fixture.tokens) token.capacity = 2;
  setMs(200);
  await world.run({ rate: 16, seconds: 4 });
});

/** The fixture's policy has one workload, so each key stands for one. */
function separateWorkloads(): void {
  const { pool } = world.fixture;
  const choose = pool.choose.bind(pool);
  vi.spyOn(pool, 'choose').mockImplementation((_, version, ...rest) =>
    choose(version.name, version, ...rest),
  );
}

/** Sends a request while the tokens are full. Resolves to `served`, or to the reason and the time of its failure. */
async function queued(deadlineMs: number): Promise<string> {
  const others = Array.from({ length: 6 }, () => world.sign('app/usual', 60_000));
  const start = performance.now();
  const outcome = world.sign('app/usual', deadlineMs).then(
    () => 'served',
    ({ reason }) => `${reason} after ${Math.round((performance.now() - start) / 100)}00 ms`,
  );
  await inTime(Promise.all(others));
  return await inTime(outcome);
}

it('gives callers nine tenths of the capacity at three times as much load, and refuses the rest in time', async () => {
  const [failed] = await world.run({ rate: 3 * CAPACITY, seconds: SECONDS });
  expect(3 * CAPACITY * SECONDS - failed.length).toBeGreaterThan(0.9 * CAPACITY * SECONDS);
  expect(failed.filter((reason) => reason !== 'BUSY').length).toBeLessThan(0.05 * CAPACITY * SECONDS);
  expect([...world.raised]).toEqual([]);
});

it('does so too if each request comes from another workload', async () => {
  const { pool, catalog } = world.fixture;
  const version = catalog.find('app/usual', 1);
  const operation = { version, call: 'sign', algorithm: 'ES256' };
  let inTimeCount = 0;
  const use = async (subject: string) => {
    const call = callFor(2000);
    const binding = await pool.choose(subject, version, call, undefined, undefined, operation);
    const data = Buffer.alloc(32);
    await binding.token
      .sign({ object: binding.object, algorithm: 'ES256', data }, call)
      .finally(() => pool.release(binding));
    inTimeCount++;
  };
  for (let sent = 0; sent < 3 * CAPACITY * SECONDS; sent++) {
    use(`${API}/${sent}`).catch(() => undefined);
    await vi.advanceTimersByTimeAsync(1000 / (3 * CAPACITY));
  }
  expect(inTimeCount).toBeGreaterThan(0.9 * CAPACITY * SECONDS);
  await vi.advanceTimersByTimeAsync(3000);
});

it('serves every request of a quiet workload meanwhile', async () => {
  separateWorkloads();
  const quiet = { key: 'app/rare', rate: 2, seconds: SECONDS, deadlineMs: 1000 };
  const [, failed] = await world.run({ rate: 3 * CAPACITY, seconds: SECONDS }, quiet);
  expect(failed).toEqual([]);
});

describe('at three times the capacity, callers get nine tenths of it', () => {
  /** Returns the share of `capacity` that callers get in the last four seconds of the load. */
  async function usefulShare(capacity: number, seconds: number, deadlineMs = 2000): Promise<number> {
    const { log } = world.fixture;
    const results = () => log.uses.filter(({ attempts }) => attempts.at(-1)?.outcome === 'ok').length;
    const counts: number[] = [];
    for (const second of [seconds - 4, seconds]) setTimeout(() => counts.push(results()), 1000 * second);
    await world.run({ rate: 3 * capacity, seconds, deadlineMs });
    await vi.advanceTimersByTimeAsync(60_000);
    return (counts[1] - counts[0]) / 4 / capacity;
  }

  /** Replaces the usual times that the hooks have taught the pool. */
  async function relearn(rate: number): Promise<void> {
    for (const token of world.fixture.tokens) await world.fixture.pool.forget(token);
    await world.run({ rate, seconds: 8, deadlineMs: 10_000 });
  }

  it('again after a stall of all tokens has left no estimate', async () => {
    setTimeout(setMs, 3000, 3000);
    setTimeout(setMs, 3300, 200);
    expect(await usefulShare(CAPACITY, 14)).toBeGreaterThan(0.9);
  });

  it('again if the tokens are far slower after that stall, but not slow', async () => {
    setMs(20);
    await relearn(4);
    setMs(3000);
    setTimeout(setMs, 500, 400);
    expect(await usefulShare(CAPACITY / 2, 15)).toBeGreaterThan(0.9);
  });

  it('from the healthy token while the other hangs', async () => {
    world.two.ms = () => 30_000;
    expect(await usefulShare(CAPACITY / 2, 10)).toBeGreaterThan(0.9);
  });

  it('from devices that run one command at a time', async () => {
    for (const token of world.fixture.tokens) token.capacity = 4;
    for (const device of [world.one, world.two]) device.width = 1;
    await relearn(5);
    expect(await usefulShare(CAPACITY / 2, 8)).toBeGreaterThan(0.9);
  });

  it('although an operation takes nearly half of their time', async () => {
    setMs(400);
    await relearn(5);
    expect(await usefulShare(CAPACITY / 2, 8, 1000)).toBeGreaterThan(0.9);
  });

  it('from a fast and a slower token together', async () => {
    const [one, two] = world.fixture.tokens;
    one.capacity = 1;
    two.capacity = 8;
    world.one.ms = () => 50;
    world.two.ms = () => 450;
    await relearn(20);
    expect(await usefulShare(20 + 8000 / 450, 10, 1500)).toBeGreaterThan(0.9);
  });
});

it("sends no quiet workload to a token that has stalled, because of another's backlog", async () => {
  const { pool, tokens } = world.fixture;
  const choose = (subject: string, only?: Set<string>) =>
    Promise.resolve(pool.choose(subject, undefined, callFor(60_000), undefined, only));
  const onSecond = new Set(['serial-two']);
  const stalled = await Promise.all([1, 2, 3].map(() => choose('a', onSecond)));
  await vi.advanceTimersByTimeAsync(2000);
  const flood = Array.from({ length: 200 }, async () => {
    const binding = await choose('loud');
    await new Promise((resolve) => setTimeout(resolve, 200));
    pool.release(binding);
  });
  await vi.advanceTimersByTimeAsync(450);
  const quiet = choose('quiet');
  for (const binding of stalled) pool.release(binding, new Failure('CANCELLED', 'the caller went away'));
  const binding = await inTime(quiet);
  pool.release(binding);
  await inTime(Promise.all(flood));
  expect(binding.token).toBe(tokens[0]);
});

it('serves a burst that only just fits its deadline', async () => {
  await inTime(Promise.all(Array.from({ length: 36 }, () => world.sign('app/usual'))));
  expect(world.fixture.log.refusals).toEqual([]);
});

it('refuses a queued request as soon as it cannot finish', async () => {
  await inTime(Promise.all(Array.from({ length: 24 }, () => world.sign('app/usual'))));
  expect(await queued(150)).toBe('BUSY after 000 ms');
  expect(await queued(300)).toBe('BUSY after 100 ms');
});

it('refuses nothing by a stale estimate', async () => {
  await vi.advanceTimersByTimeAsync(STALE_MS + 1000);
  setMs(10);
  expect(await queued(150)).toBe('served');
});

it("refuses nothing by other callers' timeouts, or by a stall", async () => {
  for (const [ms, deadlineMs] of [
    [3000, 2500],
    [1900, 60_000],
  ]) {
    setMs(10);
    await vi.advanceTimersByTimeAsync(20_000);
    await world.run({ rate: 200, seconds: 1 });
    setMs(ms);
    const stalled = Promise.allSettled([1, 2, 3, 4].map(() => world.sign('app/usual', deadlineMs)));
    await vi.advanceTimersByTimeAsync(1);
    setMs(10);
    await inTime(stalled);
    await vi.advanceTimersByTimeAsync(Math.max(0, ms - deadlineMs));
    expect(await queued(150)).toBe('served');
  }
});

it("estimates each kind of operation apart, so a costly one's time refuses no cheap one", async () => {
  await inTime(world.fixture.create('app/cheap', 'Ed25519'));
  for (const device of [world.one, world.two]) device.ms = world.only('app/cheap', 5, 200);
  await world.run({ rate: 16, seconds: 2 });
  const content = { kind: 'message', bytes: Buffer.from('m') };
  const request = { key: 'app/cheap', version: 0, algorithm: 'Ed25519', content, der: false };
  const burst = Array.from({ length: 20 }, () =>
    world.fixture.keyUse.signing.sign(callerOf(), callFor(150), request),
  );
  await expect(inTime(Promise.all(burst))).resolves.toHaveLength(20);
});

it("refuses a cheap key's requests by no costly key of the same kind", async () => {
  separateWorkloads();
  for (const token of world.fixture.tokens) token.capacity = 4;
  for (const device of [world.one, world.two]) device.ms = world.only('app/rare', 450, 5);
  const costly = { key: 'app/rare', rate: 24, seconds: 30, deadlineMs: 3000 };
  const [, failed] = await world.run(costly, { rate: 2, seconds: 30, deadlineMs: 400 });
  expect(failed.length).toBeLessThan(10);
});

it('moves no caller to another member', async () => {
  world.fixture.members = { all: () => [() => 0] };
  const others = Array.from({ length: 6 }, () => world.sign('app/usual'));
  const refused = await inTime(failureOf(world.sign('app/usual', 300)));
  expect(refused).toMatchObject({ reason: 'BUSY', performed: 'no', metadata: { cause: 'token-overloaded' } });
  await inTime(Promise.all(others));
});
