/** Gives a fake token a worker and a device in virtual time: a queue, sessions, durations and deadlines. */

import { afterEach, beforeEach, vi } from 'vitest';
import { sickTokenAlarms } from '../../../broker/server/status/sick-tokens.ts';
import {
  AdapterError,
  isServing,
  type OperationContext,
  type Performed,
} from '../../../hsm-adapters/adapter.ts';
import { API, callerOf, callFor, KeyUseFixture } from '../key-use/key-use-fixture.ts';
import type { FakeToken, TokenCall } from './fake-token.ts';
import { inTime, NEAR_MS } from './half-working.ts';

export type Method = 'sign' | 'encrypt' | 'decrypt' | 'random';
/** `lost`: it failed, or its worker ended while it ran. */
export type CallEnd = 'done' | 'lost' | 'not-started';

/** Returns the key and the input of an adapter's call. */
export function inputOf(method: Method, args: readonly unknown[]): { object?: number; bytes: number } {
  if (method === 'random') return { bytes: 0 };
  if (method === 'encrypt') return { object: args[0] as number, bytes: (args[1] as Uint8Array).length };
  const { object, data, sealed } = args[0] as { object: number; data?: Uint8Array; sealed?: Uint8Array };
  return { object, bytes: (data ?? sealed)!.length };
}

export class TimedDevice {
  ms: (call: TokenCall, bytes: number) => number = () => NEAR_MS;
  /** The most commands that the device runs at a time, whatever the number of sessions. */
  width = Number.POSITIVE_INFINITY;
  /** Gets each call that the worker accepts, and may return a function to call when it ends there. */
  accepted?: (object: number | undefined, isOwn: boolean) => (end: CallEnd) => void;
  /** The calls that the device has run. */
  readonly ran: (TokenCall & { readonly isOwn: boolean })[] = [];
  readonly #token: FakeToken;
  readonly #queue: (() => void)[] = [];
  /** Each function fails one pending call, which uses the object beside it. */
  readonly #aborts = new Map<() => void, number | undefined>();
  /** The releases that wait for the pending calls of their object. */
  readonly #releases = new Map<number | undefined, () => void>();
  /** When each command in the device ends. */
  readonly #ends: number[] = [];
  #running = 0;

  constructor(token: FakeToken) {
    this.#token = token;
    Object.defineProperty(token, 'inFlight', { get: () => this.#running + this.#queue.length });
    for (const method of ['sign', 'encrypt', 'decrypt', 'random'] as const) {
      const run = token[method].bind(token) as (...args: unknown[]) => Promise<unknown>;
      const timed = (...args: unknown[]) => {
        const context = args.findLast((one) => typeof one === 'object') as OperationContext;
        return this.#call(() => run(...args), context, inputOf(method, args));
      };
      Object.assign(token, { [method]: timed });
    }
    // A worker looks an object up when it accepts a call, so a later release does not fail that call.
    const { release } = token.administration;
    token.administration.release = (ref) => {
      this.#releases.set(ref, () => release(ref));
      this.#releaseIfUnused(ref);
    };
  }

  /** Fails every pending call, as the end of a worker does. */
  endWorker(): void {
    this.#queue.length = 0;
    this.#running = 0;
    this.#ends.length = 0;
    for (const abort of [...this.#aborts.keys()]) abort();
  }

  /** Like a worker, it drops a call that expires in its queue, and finishes one that has begun. */
  #call(
    run: () => Promise<unknown>,
    { deadline, isOwn, trace, sent }: OperationContext,
    { object, bytes }: ReturnType<typeof inputOf>,
  ): Promise<unknown> {
    if (!isServing(this.#token)) return Promise.reject(unreachable('no'));
    const { promise, resolve, reject } = Promise.withResolvers();
    const ended = this.accepted?.(object, isOwn === true);
    let finish: NodeJS.Timeout | undefined;
    const end = (how: CallEnd): void => {
      clearTimeout(timer);
      clearTimeout(finish);
      if (this.#aborts.delete(abort)) {
        ended?.(how);
        watched?.(how === 'done');
      }
      this.#releaseIfUnused(object);
    };
    const abort = (): void => {
      end(finish === undefined ? 'not-started' : 'lost');
      reject(unreachable('unknown'));
    };
    const start = (): void => {
      const began = performance.now();
      if (began >= deadline) return;
      this.#running++;
      const answer = run();
      let isDone = true;
      answer.catch(() => {
        isDone = false;
      });
      const call = this.#token.calls.at(-1)!;
      this.ran.push({ ...call, isOwn: isOwn === true });
      const endsAt = this.schedule(this.ms(call, bytes));
      finish = setTimeout(() => {
        this.#running--;
        this.#next();
        end(isDone ? 'done' : 'lost');
        if (isDone) trace?.called(began, performance.now());
        answer.then(resolve, reject);
      }, endsAt - began);
    };
    const timer = setTimeout(() => {
      const place = this.#queue.indexOf(start);
      if (place >= 0) this.#queue.splice(place, 1);
      if (finish === undefined) end('not-started');
      reject(new AdapterError('DEADLINE_EXCEEDED', 'late', { performed: place >= 0 ? 'no' : 'unknown' }));
    }, deadline - performance.now());
    this.#aborts.set(abort, object);
    this.#queue.push(start);
    const watched = sent?.();
    this.#next();
    return promise;
  }

  /** The device starts commands in their order of arrival. Returns when this one ends. */
  schedule(ms: number): number {
    const now = performance.now();
    const ends = this.#ends;
    ends.sort((a, b) => b - a);
    ends.length = ends.findLastIndex((at) => at > now) + 1;
    const endsAt = (ends[this.width - 1] ?? now) + ms;
    ends.push(endsAt);
    return endsAt;
  }

  #releaseIfUnused(object: number | undefined): void {
    const release = this.#releases.get(object);
    if (release === undefined || this.#aborts.values().some((used) => used === object)) return;
    this.#releases.delete(object);
    release();
  }

  #next(): void {
    while (this.#running < this.#token.capacity && this.#queue.length > 0) this.#queue.shift()!();
  }
}

function unreachable(performed: Performed): AdapterError {
  return new AdapterError('TOKEN_UNREACHABLE', 'the worker has ended', { performed });
}

export interface Load {
  readonly key?: string;
  readonly rate: number;
  readonly seconds: number;
  readonly deadlineMs?: number;
  readonly workload?: string;
}

/** Registers the hooks. Two tokens hold the signing keys `app/usual` and `app/rare`, and have served both. */
export function timedTokens() {
  const world = {} as {
    fixture: KeyUseFixture;
    one: TimedDevice;
    two: TimedDevice;
    /** Returns a duration function under which only this key takes `ms`. */
    only(key: string, ms: number, otherMs?: number): TimedDevice['ms'];
    sign(key: string, deadlineMs?: number, workload?: string): Promise<unknown>;
    /** Sends the loads side by side, and returns the reasons of each one's failures. */
    run(...loads: Load[]): Promise<string[][]>;
    /** The IDs of all alarms that have stood during a load. */
    raised: Set<string>;
    alarms(): ReturnType<typeof sickTokenAlarms>;
  };
  world.alarms = () => sickTokenAlarms(world.fixture);
  world.only = (key, ms, otherMs = NEAR_MS) => {
    const ids = world.fixture.catalog.find(key, 1)!.objects.map(({ ckaId }) => ckaId);
    return ({ ckaId = '' }) => (ids.includes(ckaId) ? ms : otherMs);
  };
  world.sign = (key, deadlineMs = 2000, workload = API) => {
    const content = { kind: 'message', bytes: Buffer.from('m') } as const;
    const request = { key, version: 0, algorithm: 'ES256', content, der: false };
    return world.fixture.keyUse.signing.sign(callerOf(workload), callFor(deadlineMs), request);
  };
  const send = async ({ key = 'app/usual', rate, seconds, deadlineMs, workload }: Load) => {
    const failed: string[] = [];
    const running: Promise<unknown>[] = [];
    const start = performance.now();
    for (let sent = 1; sent <= rate * seconds; sent++) {
      running.push(world.sign(key, deadlineMs, workload).catch((error) => failed.push(error.reason)));
      await new Promise((resolve) => setTimeout(resolve, start + (1000 * sent) / rate - performance.now()));
    }
    await Promise.all(running);
    return failed;
  };
  world.run = (...loads) => {
    const watch = setInterval(() => world.alarms().map(({ id }) => world.raised.add(id)), 200);
    return inTime(Promise.all(loads.map(send))).finally(() => clearInterval(watch));
  };
  beforeEach(async () => {
    vi.useFakeTimers({
      toFake: ['performance', 'setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'],
    });
    const fixture = new KeyUseFixture();
    for (const key of ['app/usual', 'app/rare']) await fixture.create(key, 'ES256');
    const [one, two] = fixture.tokens.map((token) => new TimedDevice(token));
    Object.assign(world, { fixture, one, two, raised: new Set() });
    for (const key of ['app/rare', 'app/usual']) {
      await inTime(Promise.all(Array.from({ length: 16 }, () => world.sign(key))));
    }
  });
  afterEach(async () => {
    await inTime(world.fixture.close());
    vi.useRealTimers();
  });
  return world;
}
