/** What has begun and not ended, by numbers that fit a frame. */

import { TransientMap } from './transient-map.ts';

export class UnderWay<T extends object> extends TransientMap<number, T> {
  #last: number;

  /** @param last the number before the first */
  constructor(last = 0) {
    super();
    this.#last = last;
  }

  /** Its number: 32 bits, and not given again before all others were, so that a late answer finds nobody. */
  add(value: T): number {
    do {
      this.#last = (this.#last + 1) >>> 0;
    } while (this.has(this.#last));
    this.set(this.#last, value);
    return this.#last;
  }
}
