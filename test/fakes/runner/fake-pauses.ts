/** Fakes the timeouts and `performance.now()`, so that a test can pause the process: time passes, and no timer runs. */

import { vi } from 'vitest';
import { watchPauses } from '../../../hsm-adapters/processes/pauses.ts';

export class FakePauses implements Disposable {
  readonly #opened = new DisposableStack();
  #skippedMs = 0;

  constructor() {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'Date'] });
    this.#opened.defer(() => vi.useRealTimers());
    const start = Date.now() - Math.ceil(performance.now());
    this.#opened.use(
      vi.spyOn(performance, 'now').mockImplementation(() => Date.now() - start + this.#skippedMs),
    );
    this.#opened.use(watchPauses());
  }

  pause(ms: number): void {
    this.#skippedMs += ms;
  }

  [Symbol.dispose](): void {
    this.#opened.dispose();
  }
}
