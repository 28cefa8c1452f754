/** A Map for what comes and goes with requests, kept so that what has gone can die young. */

/** Far fewer requests than pass between two collections of a young generation. */
const RENEW_AFTER = 256;

/**
 * A Map would do, but for the collector. As entries come and go, V8 replaces a Map's table again and again, and each old
 * table keeps its entries and points to the next. Once one of them is in the old generation, every later one is copied there
 * too, with all that was under way when it was replaced, and stays until a full collection. Here old tables hold emptied
 * places, and their chain is cut from time to time by going on in a new Map.
 */
export class TransientMap<K, V extends object> implements Iterable<readonly [K, V]> {
  #places = new Map<K, { value: V | undefined }>();
  #taken = 0;

  get size(): number {
    return this.#places.size;
  }

  has(key: K): boolean {
    return this.#places.has(key);
  }

  get(key: K): V | undefined {
    return this.#places.get(key)?.value;
  }

  set(key: K, value: V): void {
    const place = this.#places.get(key);
    if (place === undefined) this.#places.set(key, { value });
    else place.value = value;
  }

  /** Removes it. Undefined: it has been taken before, or never was there. */
  take(key: K): V | undefined {
    const place = this.#places.get(key);
    if (place === undefined) return undefined;
    this.#places.delete(key);
    const { value } = place;
    place.value = undefined;
    // Never more often than pays for the copy.
    if (++this.#taken >= Math.max(RENEW_AFTER, this.#places.size)) {
      this.#places = new Map(this.#places);
      this.#taken = 0;
    }
    return value;
  }

  /** Removes all. The oldest first. */
  takeAll(): V[] {
    return [...this.#places.keys()].map((key) => this.take(key)!);
  }

  /** Those that are there at the first step, the oldest first. What is taken meanwhile is left out. */
  *[Symbol.iterator](): Iterator<readonly [K, V]> {
    for (const [key, place] of [...this.#places]) if (place.value !== undefined) yield [key, place.value];
  }
}
