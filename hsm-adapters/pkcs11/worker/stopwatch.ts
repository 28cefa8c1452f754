/** Times the requests that the broker traces, from their session to their result. */

import { MOMENT_BYTES, writeMoment } from '../../processes/shared-clock.ts';

/** Holds an id from its frame to its answer. */
export class Stopwatch {
  readonly #began = new Map<number, number>();
  readonly #moments = Buffer.alloc(2 * MOMENT_BYTES);

  expect(id: number): void {
    this.#began.set(id, 0);
  }

  start(id: number): void {
    if (this.#began.has(id)) this.#began.set(id, performance.now());
  }

  /** What its Done begins with, valid until the next call; undefined: it is not timed. */
  stop(id: number): Buffer | undefined {
    const began = this.#began.get(id);
    if (began === undefined) return undefined;
    this.#began.delete(id);
    writeMoment(this.#moments, performance.now(), writeMoment(this.#moments, began, 0));
    return this.#moments;
  }
}
