// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { AdapterError, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { callFor, failureOf, KeyUseFixture } from '../../../test/fakes/key-use/key-use-fixture.ts';
import type { FakeToken } from '../../../test/fakes/tokens/fake-token.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { KeyVersion } from '../key-catalog.ts';
import type { Binding } from '../token-keys.ts';
import { MEASURE_MS, OPEN_MS, TokenHealth, TokenProbe } from './token-health.ts';
import { PIPELINING } from './token-ranking.ts';

/** Uses virtual time, so tests set each token's latency and simulate seconds instantly. */

let fixture: KeyUseFixture;
let version: KeyVersion;
let one: FakeToken;
let two: FakeToken;

beforeEach(async () => {
  fixture = new KeyUseFixture();
  version = await fixture.create('app/k', 'ES256');
  [one, two] = fixture.tokens as [FakeToken, FakeToken];
  vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'] });
});
afterEach(async () => {
  vi.useRealTimers();
  await fixture.close();
});

const broken = new AdapterError('TOKEN_UNREACHABLE', 'broken', {
  performed: 'unknown',
  ckr: 'CKR_DEVICE_ERROR',
});

/** Simulates a token as a FIFO queue with `sessions` servers, where each operation takes `serviceMs`. */
class Station {
  readonly done: number[] = [];
  readonly #serviceMs: () => number;
  readonly #sessions: number;
  readonly #queue: (() => void)[] = [];
  #busy = 0;

  constructor(token: FakeToken, sessions: number, serviceMs: () => number) {
    token.capacity = sessions;
    Object.defineProperty(token, 'inFlight', {
      get: () => this.#busy + this.#queue.length,
      configurable: true,
    });
    this.#sessions = sessions;
    this.#serviceMs = serviceMs;
  }

  work(): Promise<void> {
    return new Promise((resolve) => {
      this.#queue.push(() => {
        this.done.push(performance.now());
        resolve();
      });
      this.#next();
    });
  }

  #next(): void {
    if (this.#busy >= this.#sessions) return;
    const finish = this.#queue.shift();
    if (finish === undefined) return;
    this.#busy++;
    setTimeout(() => {
      this.#busy--;
      finish();
      this.#next();
    }, this.#serviceMs());
  }
}

/** Simulates a fast token on a busy host: all results reach the broker together, after `roundTripMs`. */
class BurstStation extends Station {
  readonly #roundTripMs: () => number;
  readonly #running: (() => void)[] = [];

  constructor(token: FakeToken, sessions: number, roundTripMs: () => number) {
    super(token, sessions, roundTripMs);
    Object.defineProperty(token, 'inFlight', { get: () => this.#running.length, configurable: true });
    this.#roundTripMs = roundTripMs;
  }

  override work(): Promise<void> {
    if (this.#running.length === 0) setTimeout(() => this.#finishAll(), this.#roundTripMs());
    return new Promise((resolve) => this.#running.push(resolve));
  }

  #finishAll(): void {
    for (const finish of this.#running.splice(0)) finish();
  }
}

type Stations = ReadonlyMap<TokenAdapter, Station>;

/** Runs one operation. Resolves to its latency, or rejects with the pool's error. */
async function operation(stations: Stations, subject: string, deadlineMs = 60_000): Promise<number> {
  const started = performance.now();
  const binding = await fixture.pool.choose(subject, version, callFor(deadlineMs));
  await stations.get(binding.token)!.work();
  fixture.pool.release(binding);
  return performance.now() - started;
}

/** Keeps `inFlight` operations running for `ms`. */
async function closedLoop(stations: Stations, inFlight: number, ms: number): Promise<void> {
  const end = performance.now() + ms;
  const lanes = Array.from({ length: inFlight }, async () => {
    while (performance.now() < end) await operation(stations, 'a');
  });
  await vi.advanceTimersByTimeAsync(ms + 10_000);
  await Promise.all(lanes);
}

describe('a token fifty times slower than the other', () => {
  const SESSIONS = 4;
  let fast: Station;
  let slow: Station;
  let slowMs: number;
  beforeEach(() => {
    slowMs = 100;
    fast = new Station(one, SESSIONS, () => 2);
    slow = new Station(two, SESSIONS, () => slowMs);
  });

  it.each([4, 16, 64])(
    'routes nearly all work to the fast token, with %i operations in flight',
    async (inFlight) => {
      const ms = 4000;
      await closedLoop(
        new Map([
          [one, fast],
          [two, slow],
        ]),
        inFlight,
        ms,
      );
      const total = fast.done.length + slow.done.length;
      expect(slow.done.length / total).toBeLessThan(0.05);
      expect(fast.done.length).toBeGreaterThan(0.95 * (ms / 2) * SESSIONS);
    },
  );

  it('routes a comparable share of requests to the slow token again once it speeds up', async () => {
    const stations: Stations = new Map([
      [one, fast],
      [two, slow],
    ]);
    await closedLoop(stations, 16, 2000);
    slowMs = 2;
    await closedLoop(stations, 16, 20 * MEASURE_MS);
    const [before, beforeFast] = [slow.done.length, fast.done.length];
    await closedLoop(stations, 16, 2000);
    expect((slow.done.length - before) / (fast.done.length - beforeFast)).toBeGreaterThan(0.5);
  });
});

describe('a token that stops answering', () => {
  it('receives only a limited number of requests, while the other token keeps serving', async () => {
    const stuck: Binding[] = [];
    const serve = async (binding: Binding): Promise<void> => {
      if (binding.token === two) {
        stuck.push(binding);
        return;
      }
      await new Promise((resolve) => setTimeout(resolve, 2));
      fixture.pool.release(binding);
    };
    let served = 0;
    const end = performance.now() + 2000;
    const lanes = Array.from({ length: 64 }, async () => {
      while (performance.now() < end) {
        const binding = await fixture.pool.choose('a', version, callFor());
        await serve(binding);
        if (binding.token === two) return;
        served++;
      }
    });
    await vi.advanceTimersByTimeAsync(12_000);
    await Promise.all(lanes);
    expect(stuck.length).toBeLessThanOrEqual(4 * two.capacity);
    expect(served).toBeGreaterThan(2000);
    for (const binding of stuck) fixture.pool.release(binding);
  });

  it('gets no more work while timed-out calls are still outstanding', async () => {
    vi.spyOn(two, 'inFlight', 'get').mockReturnValue(4 * two.capacity);
    const taken: Binding[] = [];
    for (let i = 0; i < 8; i++) taken.push(await fixture.pool.choose('a', version, callFor()));
    expect(taken.map(({ token }) => token.name)).not.toContain('two');
    for (const binding of taken) fixture.pool.release(binding);
  });
});

describe('fairness', () => {
  const SESSIONS = 16;
  const SERVICE_MS = 2;

  /** B sends at a steady rate and A, if present, 100 times as often. Returns B's latencies, sorted. */
  async function waitsOfB(isAThere: boolean): Promise<{ readonly asked: number; readonly waits: number[] }> {
    fixture.freezes.put({ kind: 'token', subject: 'two', reason: 'r', by: 'b', since: 's' });
    const stations: Stations = new Map([[one, new Station(one, SESSIONS, () => SERVICE_MS)]]);
    const waits: number[] = [];
    const running: Promise<unknown>[] = [];
    let asked = 0;
    let busy = 0;
    for (let ms = 0; ms < 1500; ms++) {
      // A sends 16 requests per ms and B sends 4 per 25 ms. The token handles 8 per ms.
      if (isAThere) {
        for (let i = 0; i < 16; i++) {
          running.push(
            operation(stations, 'A', 10_000).catch((error) => {
              if (!(error instanceof Failure) || error.reason !== 'BUSY') throw error;
              busy++;
            }),
          );
        }
      }
      if (ms % 25 < 4) {
        asked++;
        running.push(operation(stations, 'B', 10_000).then((wait) => waits.push(wait)));
      }
      await vi.advanceTimersByTimeAsync(1);
    }
    await vi.advanceTimersByTimeAsync(10_000);
    await Promise.all(running);
    expect(busy > 0).toBe(isAThere);
    return { asked, waits: waits.sort((a, b) => a - b) };
  }

  it("serves a workload's requests with little extra latency while another workload sends 100 times as many", async () => {
    const alone = await waitsOfB(false);
    const beside = await waitsOfB(true);
    expect(beside.waits.length).toBeGreaterThanOrEqual(0.9 * beside.asked);
    const p99 = ({ waits }: { readonly waits: number[] }) => waits[Math.floor(0.99 * (waits.length - 1))]!;
    expect(p99(alone)).toBe(SERVICE_MS);
    expect(p99(beside)).toBeLessThan(3 * p99(alone));
  });
});

describe("the length of a worker's queue", () => {
  const SESSIONS = 4;
  const IN_FLIGHT = 64;

  it('grows while all results arrive together and work waits, and shrinks once the token stays busy', async () => {
    fixture.freezes.put({ kind: 'token', subject: 'two', reason: 'r', by: 'b', since: 's' });
    const atToken = async (station: Station): Promise<number> => {
      let count = 0;
      setTimeout(() => {
        count = one.inFlight;
      }, 902);
      await closedLoop(new Map([[one, station]]), IN_FLIGHT, 1000);
      return count;
    };
    expect(await atToken(new BurstStation(one, SESSIONS, () => 5))).toBe(SESSIONS * PIPELINING);
    expect(await atToken(new Station(one, SESSIONS, () => 5))).toBeLessThan(2 * SESSIONS);
  });
});

describe('work whose deadline cannot be met', () => {
  it('rejects such a request before queueing it, and serves feasible ones', async () => {
    fixture.freezes.put({ kind: 'token', subject: 'two', reason: 'r', by: 'b', since: 's' });
    const stations: Stations = new Map([[one, new Station(one, 1, () => 100)]]);
    for (let i = 0; i < 20; i++) {
      const known = operation(stations, 'a');
      await vi.advanceTimersByTimeAsync(100);
      await known;
    }
    const waiting = Array.from({ length: 12 }, () => operation(stations, 'a'));
    await vi.advanceTimersByTimeAsync(1);
    expect(fixture.pool.waiting).toBe(10);
    expect(await failureOf(operation(stations, 'a', 500))).toMatchObject({ reason: 'BUSY', performed: 'no' });
    expect(fixture.pool.waiting).toBe(10);
    // Another workload does not queue behind them.
    const other = operation(stations, 'b', 500);
    const patient = operation(stations, 'a', 1600);
    await vi.advanceTimersByTimeAsync(5000);
    expect(await other).toBeLessThan(500);
    expect(await patient).toBeLessThan(1600);
    await Promise.all(waiting);
  });

  it("queues the request while the token's service time is unknown", async () => {
    const taken: Binding[] = [];
    for (let i = 0; i < 32; i++) taken.push(await fixture.pool.choose('a', version, callFor()));
    const waiting = failureOf((async () => fixture.pool.choose('a', version, callFor(50)))());
    await vi.advanceTimersByTimeAsync(100);
    expect((await waiting).reason).toBe('DEADLINE_EXCEEDED');
    for (const binding of taken) fixture.pool.release(binding);
  });
});

describe("a token's circuit breaker", () => {
  const choose = async (): Promise<Binding> => fixture.pool.choose('a', version, callFor());

  /** Fails five consecutive operations on each token that receives work. */
  async function breakAll(): Promise<void> {
    for (let i = 0; i < 40; i++) {
      const binding = await choose().catch(() => undefined);
      if (binding === undefined) return;
      fixture.pool.release(binding, broken);
    }
  }

  it('opens after consecutive failures and routes work to the other token', async () => {
    for (let i = 0; i < 20; i++) {
      const binding = await choose();
      fixture.pool.release(binding, binding.token === one ? broken : undefined);
    }
    expect(fixture.pool.load(one)).toMatchObject({ circuit: 'open' });
    expect(fixture.pool.load(one).errors.get('CKR_DEVICE_ERROR')).toBe(5);
    expect(fixture.pool.load(two).circuit).toBe('closed');
    const after = await choose();
    expect(after.token).toBe(two);
    fixture.pool.release(after);
  });

  it("fails fast when every token's breaker is open, and closes each after a trial with the broker's own input", async () => {
    await breakAll();
    expect(await failureOf(choose())).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
    await vi.advanceTimersByTimeAsync(OPEN_MS + 1);
    expect([one, two].map((token) => fixture.pool.load(token).circuit)).toEqual(['closed', 'closed']);
    expect(fixture.log.of('key-proof')).toHaveLength(0);
    expect([one.count('random'), two.count('random')]).toEqual([1, 1]);
  });

  it('opens again if that trial fails', async () => {
    await breakAll();
    for (const token of [one, two]) token.fault = () => ({ reason: 'TOKEN_UNREACHABLE', performed: 'no' });
    await vi.advanceTimersByTimeAsync(OPEN_MS + 1);
    expect((await failureOf(choose())).reason).toBe('TOKEN_UNREACHABLE');
  });

  it('is the last resort while its trial runs, and no request closes it', async () => {
    await breakAll();
    const trial = one.hold('random');
    await vi.advanceTimersByTimeAsync(OPEN_MS + 1);
    const useTenTimes = async () => {
      const used = new Set<string>();
      for (let i = 0; i < 10; i++) {
        const binding = await choose();
        used.add(binding.token.name);
        fixture.pool.release(binding);
      }
      return [...used];
    };
    expect(await useTenTimes()).toEqual(['two']);
    two.setState('down');
    expect(await useTenTimes()).toEqual(['one']);
    expect(fixture.pool.load(one).circuit).toBe('half-open');
    trial.release();
  });

  it('resets when the token logs in again, and ignores failures of requests that began before that login', async () => {
    const left: Binding[] = [];
    while (left.length < 2 * 8) left.push(await choose());
    one.login();
    vi.useRealTimers();
    await fixture.keys.settled();
    for (const binding of left) fixture.pool.release(binding, binding.token === one ? broken : undefined);
    expect(fixture.pool.load(one).circuit).toBe('closed');
    for (let i = 0; i < 20; i++) {
      const binding = await choose();
      fixture.pool.release(binding, binding.token === one ? broken : undefined);
    }
    expect(fixture.pool.load(one).circuit).toBe('open');
    one.login();
    expect(fixture.pool.load(one)).toMatchObject({ circuit: 'closed', serviceMs: 0 });
    await fixture.keys.settled();
  });

  it('keeps rejected ciphertexts out of the error metrics, which would be a decryption oracle', () => {
    const ckr = 'CKR_DATA_LEN_RANGE';
    const binding = fixture.pool.choose('a', version, callFor()) as Binding;
    fixture.pool.release(binding, new AdapterError('CIPHERTEXT_REJECTED', '', { performed: 'unknown', ckr }));
    expect(fixture.pool.load(binding.token).errors).toEqual(new Map());
  });

  it('stays closed on request errors, policy denials and session exhaustion', () => {
    const health = new TokenHealth();
    const errors = [
      new AdapterError('CIPHERTEXT_REJECTED', '', { performed: 'unknown' }),
      new AdapterError('SESSION_LIMIT', '', { performed: 'no' }),
      new AdapterError('CANCELLED', '', { performed: 'unknown' }),
      new Failure('POLICY_DENIED', 'no'),
    ];
    for (const error of errors.flatMap((one) => Array.from({ length: 10 }, () => one))) {
      fixture.pool.release(fixture.pool.choose('a', version, callFor()) as Binding, error);
    }
    expect([one, two].map((token) => fixture.pool.load(token).circuit)).toEqual(['closed', 'closed']);
    expect(health.circuit(performance.now())).toBe('closed');
  });
});

describe('the background health probe of tokens', () => {
  let probe: TokenProbe | undefined;
  afterEach(() => probe?.close());
  const start = (idleMs: number): void => {
    probe = new TokenProbe(
      fixture.tokens,
      (token) => fixture.pool.health(token),
      () => fixture.pool.pump(),
      idleMs,
    );
  };

  it('does not probe a token while it generates a key', async () => {
    one.isGeneratingKey = true;
    start(1000);
    await vi.advanceTimersByTimeAsync(5000);
    expect(one.count('random')).toBe(0);
    one.isGeneratingKey = false;
    await vi.advanceTimersByTimeAsync(1500);
    expect(one.count('random')).toBe(1);
  });

  it('probes idle tokens one call at a time, and skips tokens that are out of service', async () => {
    two.setState('draining');
    start(1000);
    await vi.advanceTimersByTimeAsync(5000);
    expect(one.count('random')).toBeGreaterThanOrEqual(3);
    expect(one.count('random')).toBeLessThanOrEqual(5);
    expect(two.count('random')).toBe(0);
    const gate = one.hold('random');
    await vi.advanceTimersByTimeAsync(1300);
    const asked = one.count('random');
    await vi.advanceTimersByTimeAsync(700);
    expect(one.count('random')).toBe(asked);
    gate.release();
  });

  it("opens an unresponsive token's circuit breaker before any workload request reaches that token", async () => {
    one.fault = ({ kind }) =>
      kind === 'random' ? { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' } : undefined;
    start(1000);
    await vi.advanceTimersByTimeAsync(2000);
    expect(fixture.pool.load(one).circuit).toBe('open');
    expect(fixture.pool.load(two).circuit).toBe('closed');
  });

  it('does not probe busy tokens', async () => {
    start(1000);
    const stations: Stations = new Map([
      [one, new Station(one, 4, () => 2)],
      [two, new Station(two, 4, () => 2)],
    ]);
    await closedLoop(stations, 8, 900);
    expect(one.count('random')).toBeLessThanOrEqual(10);
    const before = one.count('random');
    const end = performance.now() + 3000;
    const lane = (async () => {
      while (performance.now() < end) await operation(stations, 'a');
    })();
    const other = (async () => {
      while (performance.now() < end) await operation(stations, 'b');
    })();
    await vi.advanceTimersByTimeAsync(3000);
    expect(one.count('random')).toBe(before);
    await vi.advanceTimersByTimeAsync(100);
    await Promise.all([lane, other]);
  });
});
