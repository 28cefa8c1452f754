import { randomBytes } from 'node:crypto';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { API, callerOf, callFor, failureOf, OTHER } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import type { Call } from './call.ts';
import { ResponseCache, type ResponseCacheLimits } from './response-cache.ts';

const NOWHERE = {
  store: { find: async () => undefined, isOvertaken: async () => false },
  writer: { write: async () => undefined },
  logged: { find: () => undefined, entry: async () => undefined },
  secret: { value: undefined },
};

let cache: ResponseCache;
const handedOut: string[] = [];
function open(limits: Partial<ResponseCacheLimits> = {}): ResponseCache {
  handedOut.length = 0;
  cache = new ResponseCache({
    requests: NOWHERE,
    now: () => 0,
    refuse: async (_caller, _call, _method, failure) => failure,
    limits,
  });
  return cache;
}
afterEach(() => {
  cache.close();
  vi.useRealTimers();
});

/** Marks the result as released, as a key use does once its audit entry is durable. */
function release({ request }: Call): void {
  request!.released = {
    bytes: 0,
    handOut: async () => {
      handedOut.push(request!.id);
    },
  };
}

let runs = 0;
/** Sends a request, and returns whether it ran or was served from the cache. */
async function ask(
  id: Uint8Array,
  {
    caller = callerOf(),
    call = callFor(),
    bytes = 32,
  }: { caller?: Caller; call?: Call; bytes?: number } = {},
): Promise<'ran' | 'answered'> {
  const before = runs;
  await cache.once(
    caller,
    call,
    { id, method: 'KeyUse.Sign', isSecret: false, digests: () => ({ digest: 'A'.repeat(43) }) },
    async () => {
      runs++;
      release(call);
      return { signature: randomBytes(bytes) };
    },
  );
  return runs > before ? 'ran' : 'answered';
}
const ids = (count: number): Buffer[] => Array.from({ length: count }, () => randomBytes(16));

describe("a copy outside the workload's networks", () => {
  const outside = (): Call => Object.assign(callFor(), { isOutside: true });
  const ID = randomBytes(16);
  const send = (call: Call, digest: string, isSecret: boolean, run: () => Promise<object>) =>
    cache.once(
      callerOf(),
      call,
      { id: ID, method: 'KeyUse.Sign', isSecret, digests: () => ({ digest }) },
      run,
    );
  const denied = async (): Promise<object> => {
    await Promise.resolve();
    throw new Failure('POLICY_DENIED', 'outside');
  };

  test("has a sixteenth of the responses, and evicts none of the original's", async () => {
    open({ perWorkload: 32 });
    const own = ids(32);
    for (const id of own) await ask(id);
    for (const id of [...ids(40), ID]) await ask(id, { call: outside() });
    expect(cache.size).toBe(34);
    for (const id of [...own, ID]) expect(await ask(id)).toBe('answered');
  });

  test('cannot take a request id from the original while it is being denied', async () => {
    open();
    const copy = failureOf(send(outside(), 'B', false, denied));
    expect(await ask(ID)).toBe('ran');
    expect(await copy).toMatchObject({ reason: 'POLICY_DENIED' });
  });

  test("cannot use up the guesses at the original's secret request", async () => {
    open();
    const first = callFor();
    await send(first, 'A', true, async () => {
      release(first);
      return { plaintext: 'secret' };
    });
    for (let i = 0; i < 5; i++) await failureOf(send(outside(), 'B', true, denied));
    expect(await send(callFor(), 'A', true, denied)).toEqual({ plaintext: 'secret' });
  });
});

describe('ResponseCache', () => {
  test("bounds each workload's responses, and evicts its oldest first", async () => {
    open({ perWorkload: 10 });
    const mine = randomBytes(16);
    await ask(mine, { caller: callerOf(OTHER) });
    const all = ids(30);
    for (const id of all) expect(await ask(id)).toBe('ran');
    expect(cache.size).toBe(11);
    expect(await ask(all[29]!)).toBe('answered');
    expect(await ask(all[20]!)).toBe('answered');
    expect(await ask(all[19]!)).toBe('ran');
    expect(await ask(mine, { caller: callerOf(OTHER) })).toBe('answered');
  });

  test('runs a request once, even if running requests already fill the cache', async () => {
    open({ perWorkload: 2 });
    const signed = Promise.withResolvers<void>();
    const started: Uint8Array[] = [];
    const send = (id: Uint8Array) => {
      const call = callFor();
      const request = { id, method: 'KeyUse.Sign', isSecret: false, digests: () => ({ digest: 'A' }) };
      return cache.once(callerOf(), call, request, async () => {
        started.push(id);
        await signed.promise;
        release(call);
        return {};
      });
    };
    const all = ids(3);
    const answers = [...all, all[2]].map(send);
    expect(started).toEqual(all);
    signed.resolve();
    await Promise.all(answers);
  });

  test('bounds the bytes per workload and the total number of responses', async () => {
    open({ bytesPerWorkload: 20_000 });
    const [large, small] = ids(2);
    await ask(small!);
    await ask(large!, { bytes: 19_000 });
    expect(await ask(small!)).toBe('ran');
    open({ total: 4, perWorkload: 3 });
    for (const id of ids(3)) await ask(id);
    for (const id of ids(3)) await ask(id, { caller: callerOf(OTHER) });
    expect(cache.size).toBe(4);
  });

  test('expires a response after 15 minutes, or at the caller’s deadline if later', async () => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'performance'] });
    open();
    const [soon, late] = ids(2);
    await ask(soon!, { call: callFor(1000) });
    await ask(late!, { call: callFor(3_600_000) });
    vi.advanceTimersByTime(14 * 60_000);
    expect(cache.size).toBe(2);
    vi.advanceTimersByTime(3 * 60_000);
    expect(cache.size).toBe(1);
    expect(await ask(late!)).toBe('answered');
    vi.advanceTimersByTime(3_600_000);
    expect(cache.size).toBe(0);
    expect(vi.getTimerCount()).toBe(0);
  });

  test('copies response bytes instead of sharing the source buffer', async () => {
    open();
    const frame = Buffer.alloc(64, 1);
    const call = callFor();
    const asked = {
      id: randomBytes(16),
      method: 'KeyUse.Sign',
      isSecret: false,
      digests: () => ({ digest: 'A'.repeat(43) }),
    };
    const run = async () => {
      release(call);
      return { signature: frame.subarray(0, 8) };
    };
    await cache.once(callerOf(), call, asked, run);
    frame.fill(9);
    const again = await cache.once(callerOf(), callFor(), asked, run);
    expect([...again.signature]).toEqual([1, 1, 1, 1, 1, 1, 1, 1]);
    // The cache does not share a buffer with the previous recipient either.
    again.signature.fill(7);
    expect([...(await cache.once(callerOf(), callFor(), asked, run)).signature]).toEqual(Array(8).fill(1));
    expect(handedOut).toHaveLength(2);
  });

  test('preserves the value and type of every field', async () => {
    open();
    const call = callFor();
    const asked = {
      id: randomBytes(16),
      method: 'KeyUse.Sign',
      isSecret: false,
      digests: () => ({ digest: 'A'.repeat(43) }),
    };
    const every = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
    const answer = { version: 2, text: 'ÿ€', every, none: Buffer.alloc(0), valid: false };
    const run = async () => {
      release(call);
      return answer;
    };
    await cache.once(callerOf(), call, asked, run);
    expect(await cache.once(callerOf(), callFor(), asked, run)).toStrictEqual(answer);
    expect(handedOut).toHaveLength(1);
  });

  test('a duplicate stops waiting on deadline or cancellation, while the original continues', async () => {
    open();
    const { promise, resolve } = Promise.withResolvers<object>();
    const asked = {
      id: randomBytes(16),
      method: 'KeyUse.Sign',
      isSecret: false,
      digests: () => ({ digest: 'A'.repeat(43) }),
    };
    const first = cache.once(callerOf(), callFor(), asked, () => promise);
    const never = async (): Promise<object> => {
      throw new Error('ran twice');
    };
    const late = cache.once(callerOf(), callFor(0), asked, never);
    expect(await failureOf(late)).toMatchObject({ reason: 'DEADLINE_EXCEEDED', performed: 'unknown' });
    const gone = callFor();
    const cancelled = cache.once(callerOf(), gone, asked, never);
    gone.cancel();
    expect(await failureOf(cancelled)).toMatchObject({ reason: 'CANCELLED', performed: 'unknown' });
    resolve({ done: true });
    expect(await first).toEqual({ done: true });
  });

  test('runs a retry that was waiting for the original request if the original fails before the operation is performed', async () => {
    open();
    const asked = {
      id: randomBytes(16),
      method: 'KeyUse.Sign',
      isSecret: false,
      digests: () => ({ digest: 'A'.repeat(43) }),
    };
    const { promise, reject } = Promise.withResolvers<object>();
    const first = cache.once(callerOf(), callFor(), asked, () => promise);
    const second = cache.once(callerOf(), callFor(), asked, async () => ({ by: 'second' }));
    reject(new Failure('CANCELLED', 'the caller went away'));
    expect(await failureOf(first)).toMatchObject({ reason: 'CANCELLED', performed: 'no' });
    expect(await second).toEqual({ by: 'second' });
    // No result was released under a policy decision, so nothing is cached.
    expect(cache.size).toBe(0);
  });

  test('scopes ids by workload, and rejects a reused id with different content', async () => {
    open();
    const id = randomBytes(16);
    expect(await ask(id, { caller: callerOf(API) })).toBe('ran');
    expect(await ask(id, { caller: callerOf(OTHER) })).toBe('ran');
    const other = cache.once(
      callerOf(API),
      callFor(),
      { id, method: 'KeyUse.Sign', isSecret: false, digests: () => ({ digest: 'B'.repeat(43) }) },
      async () => ({}),
    );
    expect(await failureOf(other)).toMatchObject({ reason: 'REQUEST_INVALID' });
  });
});
