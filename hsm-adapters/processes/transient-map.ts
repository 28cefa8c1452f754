/** Provides a map for short-lived request state that lets removed values be collected in the young generation. */

/** Removals between rebuilds of the map. Far more requests than this pass between two young-generation GCs. */
const RENEW_AFTER = 256;

/**
 * Under churn, each obsolete hash table of a V8 Map keeps its entries and links to the next, so once one is promoted,
 * all later values stay until a full GC. This class empties cells on removal and periodically copies to a new Map.
 */
export class TransientMap<K, V extends object> implements Iterable<readonly [K, V]> {
  #cells = new Map<K, { value: V | undefined }>();
  #removals = 0;

  get size(): number {
    return this.#cells.size;
  }

  has(key: K): boolean {
    return this.#cells.has(key);
  }

  get(key: K): V | undefined {
    return this.#cells.get(key)?.value;
  }

  set(key: K, value: V): void {
    const place = this.#cells.get(key);
    if (place === undefined) this.#cells.set(key, { value });
    else place.value = value;
  }

  take(key: K): V | undefined {
    const place = this.#cells.get(key);
    if (place === undefined) return undefined;
    this.#cells.delete(key);
    const { value } = place;
    place.value = undefined;
    // Wait for at least `size` removals, which amortises the copy.
    if (++this.#removals >= Math.max(RENEW_AFTER, this.#cells.size)) {
      this.#cells = new Map(this.#cells);
      this.#removals = 0;
    }
    return value;
  }

  /** Removes and returns all values, oldest first. */
  takeAll(): V[] {
    return [...this.#cells.keys()].map((key) => this.take(key)!);
  }

  /** Iterates over a snapshot taken at the first step, oldest first. Skips entries that are removed meanwhile. */
  *[Symbol.iterator](): Iterator<readonly [K, V]> {
    for (const [key, place] of [...this.#cells]) if (place.value !== undefined) yield [key, place.value];
  }
}
