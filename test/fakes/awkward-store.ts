import { setImmediate as nextTurn } from 'node:timers/promises';
import { randomFrom, SEED } from './seed.ts';

const nextRandom = randomFrom(SEED);

/** What was asked is done, and nobody hears of it. */
export class AnswerLost extends Error {
  override readonly name = 'AnswerLost';
}

export interface Awkwardness {
  /** Turns of the event loop that a call waits before it is done, and as many again before it is answered. */
  readonly turns?: (() => number) | undefined;
  /** Whether the answer to this call gets lost after the deed. */
  readonly isLost?: ((method: string, parameters: readonly unknown[]) => boolean) | undefined;
  /** Whether this call does not arrive at all. */
  readonly isAway?: ((method: string, parameters: readonly unknown[]) => boolean) | undefined;
  /** What happens while this call is on its way, and while its answer is: then it is done. */
  readonly meanwhile?: ((method: string, isDone: boolean) => Promise<void>) | undefined;
}

/**
 * The same store behind a bad network: it answers late, calls overtake each other, and some answers never come although
 * what was asked is done. For ports whose methods return promises; whatever else they have is passed on.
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
