/** Tracks in-flight requests by 32-bit frame id. */

import { TransientMap } from './transient-map.ts';

export class InFlightRequests<T extends object> extends TransientMap<number, T> {
  #last: number;

  /** @param last the id that precedes the first one to assign */
  constructor(last = 0) {
    super();
    this.#last = last;
  }

  /** Ids are reused only after the 32-bit counter wraps, so a late reply cannot match a newer request. */
  add(value: T): number {
    do {
      this.#last = (this.#last + 1) >>> 0;
    } while (this.has(this.#last));
    this.set(this.#last, value);
    return this.#last;
  }
}
