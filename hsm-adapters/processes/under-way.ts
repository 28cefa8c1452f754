/** What has begun and not ended, by numbers that fit a frame, kept so that what has ended can die young. */

/**
 * A Map would do, but for the collector. As entries come and go, V8 replaces a Map's table again and again, and each old
 * table keeps its entries and points to the next. Once one of them is in the old generation, all that was ever under way
 * when a table was replaced is copied there too, and stays until a full collection. Here those tables hold emptied places.
 */
export class UnderWay<T extends object> {
  readonly #places = new Map<number, { value: T | undefined }>();
  #last: number;

  /** @param last the number before the first */
  constructor(last = 0) {
    this.#last = last;
  }

  get size(): number {
    return this.#places.size;
  }

  /** Its number: 32 bits, and not given again before all others were, so that a late answer finds nobody. */
  add(value: T): number {
    do {
      this.#last = (this.#last + 1) >>> 0;
    } while (this.#places.has(this.#last));
    this.#places.set(this.#last, { value });
    return this.#last;
  }

  get(number: number): T | undefined {
    return this.#places.get(number)?.value;
  }

  /** Removes it. Undefined: it has been taken before, or never was there. */
  take(number: number): T | undefined {
    const place = this.#places.get(number);
    if (place === undefined) return undefined;
    this.#places.delete(number);
    const { value } = place;
    place.value = undefined;
    return value;
  }

  /** The oldest first. What is taken meanwhile is left out. */
  *[Symbol.iterator](): Iterator<readonly [number, T]> {
    for (const [number, { value }] of this.#places) yield [number, value!];
  }
}
