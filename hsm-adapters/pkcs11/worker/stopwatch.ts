/** Times traced requests from the grant of a session to the result. */

import { TIMESTAMP_BYTES, writeTimestamp } from '../../processes/shared-clock.ts';

/** Tracks a request id from the arrival of its frame until its reply. */
export class Stopwatch {
  readonly #began = new Map<number, number>();
  readonly #moments = Buffer.alloc(2 * TIMESTAMP_BYTES);

  expect(id: number): void {
    this.#began.set(id, 0);
  }

  start(id: number): void {
    if (this.#began.has(id)) this.#began.set(id, performance.now());
  }

  /** Returns the two timestamps for a traced request's Done frame. The next call overwrites the buffer. */
  stop(id: number): Buffer | undefined {
    const began = this.#began.get(id);
    if (began === undefined) return undefined;
    this.#began.delete(id);
    writeTimestamp(this.#moments, performance.now(), writeTimestamp(this.#moments, began, 0));
    return this.#moments;
  }
}
