/** Holds the operations that wait for their key version's self-test. */

import type { OperationContext } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';

const MAX_TIMER_MS = 2 ** 31 - 1;

/** These wait outside the pool's queues, where they would hold back the workload's requests for other keys. */
export class SelfTestWaits {
  /** The function that ends each wait, by workload. */
  readonly #waits = new Map<string, Set<() => void>>();
  readonly #maxPerWorkload: number;

  constructor(maxPerWorkload: number) {
    this.#maxPerWorkload = maxPerWorkload;
  }

  /** The test continues if the caller gives up. @throws Failure BUSY, CANCELLED or DEADLINE_EXCEEDED */
  async wait(subject: string, test: Promise<void>, { deadline, signal }: OperationContext): Promise<void> {
    const waits = this.#waits.get(subject) ?? new Set();
    if (waits.size >= this.#maxPerWorkload)
      throw new Failure('BUSY', 'too much work is waiting for self-tests: slow down and try again');
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const cancel = (): void => reject(new Failure('CANCELLED', 'the caller went away'));
    const expire = (): void =>
      reject(new Failure('DEADLINE_EXCEEDED', "the deadline passed while waiting for the key's self-test"));
    const timer = setTimeout(expire, Math.min(MAX_TIMER_MS, Math.max(0, deadline - performance.now())));
    signal?.addEventListener('abort', cancel);
    if (signal?.aborted === true) cancel();
    this.#waits.set(subject, waits.add(resolve));
    try {
      await Promise.race([promise, test]);
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener('abort', cancel);
      waits.delete(resolve);
      if (waits.size === 0) this.#waits.delete(subject);
    }
  }

  endAll(): void {
    for (const waits of this.#waits.values()) for (const end of waits) end();
  }
}
