/** An insertion-ordered list with constant-time removal. */

/** A list node. Only `Line` modifies it. */
export interface Place<T> {
  readonly value: T;
  before: Place<T> | undefined;
  behind: Place<T> | undefined;
}

/**
 * A doubly linked list. A Set has the same order, but V8 finds its oldest member by skipping all entries deleted since
 * the last rehash, which takes 6 µs with a turnover of 12,000 entries.
 */
export class Line<T> implements Iterable<T> {
  #first: Place<T> | undefined;
  #last: Place<T> | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get first(): Place<T> | undefined {
    return this.#first;
  }

  join(value: T): Place<T> {
    const place: Place<T> = { value, before: this.#last, behind: undefined };
    if (this.#last === undefined) this.#first = place;
    else this.#last.behind = place;
    this.#last = place;
    this.#size++;
    return place;
  }

  /** @param place a node that is still in this list */
  leave(place: Place<T>): void {
    const { before, behind } = place;
    if (before === undefined) this.#first = behind;
    else before.behind = behind;
    if (behind === undefined) this.#last = before;
    else behind.before = before;
    // Unlink the node, so that a leftover reference to it keeps no other nodes alive.
    place.before = undefined;
    place.behind = undefined;
    this.#size--;
  }

  /** Iterates from the oldest value. The current value may be removed during iteration. */
  *[Symbol.iterator](): Iterator<T> {
    for (let place = this.#first; place !== undefined; ) {
      const { value, behind } = place;
      yield value;
      place = behind;
    }
  }
}
