// @module-tag heavy

/** Under overload, the tokens work for requests that can still finish. */

import { beforeEach, expect, it, vi } from 'vitest';
import { inTime } from '../../test/fakes/half-working.ts';
import { API, callerOf, callFor, failureOf } from '../../test/fakes/key-use-fixture.ts';
import { timedTokens } from '../../test/fakes/timed-device.ts';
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
