import { setImmediate as nextTurn } from 'node:timers/promises';
import { randomFrom, SEED } from '../runner/seed.ts';

const nextRandom = randomFrom(SEED);

/** The call took effect, but its response was lost. */
export class AnswerLost extends Error {
  override readonly name = 'AnswerLost';
}

export interface Awkwardness {
  /** The number of event loop turns to wait before running a call, and again before responding. */
  readonly turns?: (() => number) | undefined;
  /** True to run the call but lose its response. */
  readonly isLost?: ((method: string, parameters: readonly unknown[]) => boolean) | undefined;
  /** True to fail the call without running it. */
  readonly isAway?: ((method: string, parameters: readonly unknown[]) => boolean) | undefined;
  /** Runs while the request is in transit, and again with `isDone` while the response is. */
  readonly meanwhile?: ((method: string, isDone: boolean) => Promise<void>) | undefined;
}

/**
 * Wraps a store in an unreliable network: responses are late, calls are reordered, and some calls take effect without a
 * response. The port's methods must return promises. Other properties pass through.
 */
export function awkward<T extends object>(
  store: T,
  { turns = random, isLost, isAway, meanwhile }: Awkwardness = {},
): T {
  const wait = async (method: string, isDone: boolean): Promise<void> => {
    for (let left = turns(); left > 0; left--) await nextTurn();
    await meanwhile?.(method, isDone);
  };
  return new Proxy(store, {
    get(target, name) {
      const value: unknown = Reflect.get(target, name, target);
      if (typeof value !== 'function') return value;
      const method = String(name);
      return async (...parameters: readonly unknown[]): Promise<unknown> => {
        await wait(method, false);
        if (isAway?.(method, parameters) === true) throw new Error('the store cannot be reached');
        const answer: unknown = await Reflect.apply(value, target, parameters);
        await wait(method, true);
        if (isLost?.(method, parameters) === true) throw new AnswerLost(`the answer to ${method} got lost`);
        return answer;
      };
    },
  });
}

function random(): number {
  return Math.floor(nextRandom() * 4);
}
