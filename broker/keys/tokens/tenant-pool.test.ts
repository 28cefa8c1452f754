import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import {
  API,
  callFor,
  failureOf,
  isSettled,
  KeyUseFixture,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import type { KeyVersion } from '../key-catalog.ts';
import { TenantPool } from './tenant-pool.ts';

let fixture: KeyUseFixture;
let own: KeyVersion;
let other: KeyVersion;
let pool: TenantPool;
let limits: { sessions: number; rate: number };

beforeEach(async () => {
  fixture = new KeyUseFixture();
  for (const token of fixture.tokens) token.capacity = 1;
  own = await fixture.create('shop/k', 'ES256');
  other = await fixture.create('app/k', 'ES256');
  limits = { sessions: 2, rate: 1000 };
  pool = new TenantPool(
    (key) => (key === own.name ? { id: 'shop', limits } : undefined),
    fixture.keys,
    fixture.freezes,
    fixture.pool.marks,
  );
  vi.useFakeTimers({ toFake: ['performance', 'setInterval', 'clearInterval'] });
});
afterEach(async () => {
  pool.close();
  vi.useRealTimers();
  await fixture.close();
});

const choose = async (version = own, call = callFor(), subject = API) => pool.choose(subject, version, call);

it("caps a tenant's sessions across all its workloads, without delaying other callers", async () => {
  const first = await choose();
  await choose();
  const flood = Array.from({ length: 200 }, (_, i) => choose(own, callFor(), `${API}/${i}`));
  const ended = Promise.allSettled(flood);
  expect(pool.choose(API, other, callFor())).not.toBeInstanceOf(Promise);
  expect(pool.choose('lastmile', own, callFor())).not.toBeInstanceOf(Promise);
  expect(await isSettled(Promise.race(flood))).toBe(false);
  pool.release(first);
  await Promise.race(flood);
  pool.close();
  expect((await ended).filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
});

it('a queued request that is cancelled or times out consumes no session', async () => {
  limits = { ...limits, sessions: 1 };
  const first = await choose();
  const gone = callFor();
  const waiting = [failureOf(choose(own, gone)), failureOf(choose(own, callFor(50)))];
  const patient = choose();
  gone.cancel();
  vi.advanceTimersByTime(100);
  expect((await Promise.all(waiting)).map(({ reason }) => reason)).toEqual([
    'CANCELLED',
    'DEADLINE_EXCEEDED',
  ]);
  pool.release(first);
  pool.release(await patient);
  expect(pool.choose(API, own, callFor())).not.toBeInstanceOf(Promise);
});

it("releases the tenant's session when the pool rejects a request", async () => {
  limits = { ...limits, sessions: 1 };
  const taken = [];
  for (let i = 0; i < 8; i++) taken.push(await choose(other));
  const late = failureOf(choose(own, callFor(50)));
  vi.advanceTimersByTime(100);
  expect((await late).reason).toBe('DEADLINE_EXCEEDED');
  for (const binding of taken) pool.release(binding);
  expect(() => pool.choose(API, own, callFor(), undefined, new Set())).toThrow('no token');
  expect(pool.choose(API, own, callFor())).not.toBeInstanceOf(Promise);
});

it('rate-limits a tenant, with at most one second of burst', async () => {
  limits = { ...limits, rate: 4 };
  for (const [waitMs, allowed] of [
    [0, 4],
    [500, 2],
    [60_000, 4],
  ] as const) {
    vi.advanceTimersByTime(waitMs);
    for (let i = 0; i < allowed; i++) pool.release(await choose());
    expect(await failureOf(choose())).toMatchObject({ reason: 'BUSY', performed: 'no' });
    pool.release(await choose(other));
  }
});

it("refuses a request that has waited for the tenant's sessions until it cannot finish", async () => {
  limits = { ...limits, sessions: 1 };
  for (let i = 0; i < 16; i++) {
    const binding = await choose();
    vi.advanceTimersByTime(100);
    pool.release(binding);
  }
  const first = await choose();
  const late = failureOf(choose(own, callFor(150)));
  vi.advanceTimersByTime(100);
  pool.release(first);
  expect(await late).toMatchObject({ reason: 'BUSY', metadata: { cause: 'tenant-quota' } });
});

it("shares a tenant's sessions by time, so a costly workload gets fewer turns", async () => {
  limits = { sessions: 1, rate: 1000 };
  const served: string[] = [];
  const use = async (name: string, ms: number): Promise<void> => {
    const binding = await choose(own, callFor(60_000), `${API}/${name}`);
    const ended = pool.sent(binding);
    served.push(name);
    vi.advanceTimersByTime(ms);
    ended(true);
    pool.release(binding);
  };
  const costly = Array.from({ length: 40 }, () => use('costly', 100));
  const cheap = Array.from({ length: 200 }, () => use('cheap', 10));
  await Promise.all([...costly, ...cheap]);
  const turns = served.slice(20, 130).filter((name) => name === 'costly').length;
  expect(turns).toBeGreaterThanOrEqual(9);
  expect(turns).toBeLessThanOrEqual(11);
});
