/** Orders the self-tests on one token, and limits how many run at once. */

import type { TokenAdapter } from '../../hsm-adapters/adapter.ts';
import { FairQueue } from '../common/fair-queue.ts';
import type { KeyVersion } from './key-catalog.ts';

/** The share of a token's sessions that background tests take. */
const SHARES = {
  /** Nobody waits for them. */
  background: 1 / 8,
  /** An operator waits for them, and the worker serves requests. */
  awaited: 1 / 2,
  /** The worker serves no requests. */
  exclusive: 1,
} as const;
export type Pace = keyof typeof SHARES;

/** Together these stay below the number of look-ups that a worker accepts. */
const MAX_DEMANDED = 32;
const MAX_BACKGROUND = 16;

export function parallelTests({ capacity }: Pick<TokenAdapter, 'capacity'>, pace: Pace): number {
  return Math.min(MAX_BACKGROUND, Math.max(1, Math.floor(capacity * SHARES[pace])));
}

/** Must not reject. */
type RunTest = (version: KeyVersion, isDemanded: boolean) => Promise<void>;

interface Test {
  readonly version: KeyVersion;
  readonly done: PromiseWithResolvers<void>;
  readonly requesters: Set<string>;
  isStarted: boolean;
}

class Channel {
  readonly waiting = new FairQueue<Test>(() => 1);
  running = 0;
}

/**
 * A version has at most one test pending, however many requests need it. Demanded tests never wait for background ones,
 * and requesters take turns, so that a workload with thousands of keys delays only itself.
 */
export class SelfTestQueue {
  readonly #token: Pick<TokenAdapter, 'capacity' | 'state'>;
  readonly #run: RunTest;
  readonly #pending = new Map<string, Test>();
  readonly #demanded = new Channel();
  readonly #background = new Channel();
  /** Includes those that were demanded meanwhile. */
  readonly #backgroundTests = new Set<Test>();
  #pace: Pace = 'background';

  constructor(token: Pick<TokenAdapter, 'capacity' | 'state'>, run: RunTest) {
    this.#token = token;
    this.#run = run;
  }

  get hasBackgroundWork(): boolean {
    return this.#backgroundTests.size > 0;
  }

  /** Resolves when the version's pending test, or a new one, has ended. */
  demand(version: KeyVersion, requester: string): Promise<void> {
    const test = this.#testOf(version);
    if (test.isStarted || test.requesters.has(requester)) return test.done.promise;
    test.requesters.add(requester);
    this.#demanded.waiting.push(requester, test);
    this.#pump();
    return test.done.promise;
  }

  addToBackground(versions: readonly KeyVersion[]): void {
    for (const version of versions) {
      const test = this.#testOf(version);
      if (this.#backgroundTests.has(test)) continue;
      this.#backgroundTests.add(test);
      this.#background.waiting.push('', test);
    }
    this.#pump();
  }

  /** Applies until the background tests have ended. */
  setPace(pace: Pace): void {
    this.#pace = pace;
    this.#pump();
  }

  /** Drops the tests that have not started and that nobody has demanded. */
  dropBackground(): void {
    this.#background.waiting.sweep((test) => {
      if (!test.isStarted && test.requesters.size === 0) this.#end(test);
      return true;
    });
  }

  /** Resolves when the tests that are pending now have ended. */
  async settled(): Promise<void> {
    await Promise.all([...this.#pending.values()].map(({ done }) => done.promise));
  }

  #testOf(version: KeyVersion): Test {
    let test = this.#pending.get(version.id);
    if (test === undefined) {
      test = { version, done: Promise.withResolvers(), requesters: new Set(), isStarted: false };
      this.#pending.set(version.id, test);
    }
    return test;
  }

  #pump(): void {
    const token = this.#token;
    this.#fill(this.#demanded, Math.min(token.capacity, MAX_DEMANDED));
    this.#fill(this.#background, parallelTests(token, token.state === 'draining' ? 'exclusive' : this.#pace));
    if (!this.hasBackgroundWork) this.#pace = 'background';
  }

  #fill(channel: Channel, limit: number): void {
    while (channel.running < limit && channel.waiting.size > 0) {
      channel.waiting.take((test) => {
        if (!test.isStarted) void this.#start(test, channel);
        return true;
      });
    }
  }

  async #start(test: Test, channel: Channel): Promise<void> {
    test.isStarted = true;
    channel.running++;
    // Yield first, so that the test reenters neither this queue nor its caller.
    await Promise.resolve();
    await this.#run(test.version, test.requesters.size > 0);
    channel.running--;
    this.#end(test);
    this.#pump();
  }

  #end(test: Test): void {
    this.#pending.delete(test.version.id);
    this.#backgroundTests.delete(test);
    test.done.resolve();
  }
}
