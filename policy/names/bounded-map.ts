/** Implements a bounded map that evicts its oldest entry in amortized constant time. */

/**
 * A new iterator of a Map steps over the slots of all deleted entries, so evicting with `keys().next()` takes time in
 * proportion to the map's size. This map keeps one iterator at its oldest entry instead.
 * `lru-cache` takes eight times as long to find and delete its oldest entry, which a queue does for every request.
 *
 * As in a Map, setting an existing key keeps its position. Delete it first to make it the newest.
 */
export class BoundedMap<K, V> extends Map<K, V> {
  readonly #limit: number;
  /** Every key that it has returned is deleted, except `#head`. */
  #cursor: Iterator<K> | undefined;
  #head: IteratorResult<K> | undefined;
  #deletions = 0;

  /** @param limit infinite if the owner evicts by age or weight, using `oldest` */
  constructor(limit: number) {
    super();
    this.#limit = limit;
  }

  oldest(): readonly [K, V] | undefined {
    if (this.size === 0) return undefined;
    const key = this.#oldestKey();
    return [key, this.get(key) as V];
  }

  override set(key: K, value: V): this {
    super.set(key, value);
    if (this.size > this.#limit) this.delete(this.#oldestKey());
    return this;
  }

  override delete(key: K): boolean {
    if (!super.delete(key)) return false;
    if (this.#head?.value === key) this.#head = undefined;
    // An idle iterator retains every hash table that the map has replaced since its last step.
    if (++this.#deletions > this.size) this.#dropCursor();
    return true;
  }

  override clear(): void {
    super.clear();
    this.#dropCursor();
  }

  #oldestKey(): K {
    this.#cursor ??= this.keys();
    this.#head ??= this.#cursor.next();
    return this.#head.value;
  }

  #dropCursor(): void {
    this.#cursor = undefined;
    this.#head = undefined;
    this.#deletions = 0;
  }
}
