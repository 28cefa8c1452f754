/** Two tokens in virtual time, each 10 ms away, of which the first can be given a trouble. */

import { afterEach, beforeEach, vi } from 'vitest';
import { AdapterError, type OperationContext } from '../../../hsm-adapters/adapter.ts';
import { callerOf, callFor, everyUse, KeyUseFixture, type UseName } from '../key-use/key-use-fixture.ts';
import type { FakeToken } from './fake-token.ts';

export const NEAR_MS = 10;
export const DEADLINE_MS = 2000;

/** Delays each answer of the token by `ms()`, and counts the calls that callers' requests have made. */
export class Distance {
  ms: () => number = () => NEAR_MS;
  callers = 0;
  own = 0;
  #inFlight = 0;

  constructor(token: FakeToken) {
    Object.defineProperty(token, 'inFlight', { get: () => this.#inFlight });
    for (const method of ['sign', 'encrypt', 'decrypt', 'random'] as const) {
      const run = token[method].bind(token) as (...args: unknown[]) => Promise<unknown>;
      Object.assign(token, { [method]: (...args: unknown[]) => this.#late(run(...args), args.at(-1)) });
    }
  }

  #late(answer: Promise<unknown>, given: unknown): Promise<unknown> {
    const { deadline, isOwn } = given as OperationContext;
    if (isOwn) this.own++;
    else this.callers++;
    this.#inFlight++;
    answer.catch(() => undefined);
    return new Promise((resolve, reject) => {
      const expire = () => reject(new AdapterError('DEADLINE_EXCEEDED', 'late', { performed: 'unknown' }));
      const timer = setTimeout(expire, deadline - performance.now());
      setTimeout(() => {
        this.#inFlight--;
        clearTimeout(timer);
        answer.then(resolve, reject);
      }, this.ms());
    });
  }
}

/** Resolves as `promise` does, while virtual time passes. */
export async function inTime<T>(promise: Promise<T>): Promise<T> {
  let isSettled = false;
  const settled = promise.finally(() => {
    isSettled = true;
  });
  settled.catch(() => undefined);
  while (!isSettled) await vi.advanceTimersByTimeAsync(5);
  return await settled;
}

/** Registers the hooks. Before each test, both tokens have served every operation at their usual speed. */
export function twoTokens(costs?: ConstructorParameters<typeof KeyUseFixture>[1]) {
  const world = {} as {
    fixture: KeyUseFixture;
    one: FakeToken;
    two: FakeToken;
    toOne: Distance;
    toTwo: Distance;
    use(name: UseName, deadlineMs?: number): Promise<object>;
  };
  beforeEach(async () => {
    vi.useFakeTimers({
      toFake: ['performance', 'setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'],
    });
    const fixture = new KeyUseFixture(undefined, costs);
    const uses = await everyUse(fixture);
    const [one, two] = fixture.tokens as [FakeToken, FakeToken];
    const use = (name: UseName, ms = DEADLINE_MS) => uses[name](callerOf(), callFor(ms));
    Object.assign(world, { fixture, one, two, use, toOne: new Distance(one), toTwo: new Distance(two) });
    for (const name of Object.keys(uses) as UseName[]) {
      for (let round = 0; round < 6; round++) await inTime(Promise.all([1, 2, 3, 4].map(() => use(name))));
    }
    fixture.forgetWhatWas();
    for (const distance of [world.toOne, world.toTwo]) Object.assign(distance, { callers: 0, own: 0 });
  });
  afterEach(async () => {
    await inTime(world.fixture.close());
    vi.useRealTimers();
  });
  return world;
}
