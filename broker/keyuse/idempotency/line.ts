/** Values in the order of their arrival, any of which can leave at no cost. */

/** Of one value in one line. Only `Line` writes it. */
export interface Place<T> {
  readonly value: T;
  before: Place<T> | undefined;
  behind: Place<T> | undefined;
}

/**
 * A doubly linked list. A Set has the same order, but V8 finds its oldest member by passing over all that were deleted since it
 * was last rebuilt: 6 µs where twelve thousand come and go.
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

  /** @param place of this line, and not left yet */
  leave(place: Place<T>): void {
    const { before, behind } = place;
    if (before === undefined) this.#first = behind;
    else before.behind = behind;
    if (behind === undefined) this.#last = before;
    else behind.before = before;
    // Whoever still holds it holds no others.
    place.before = undefined;
    place.behind = undefined;
    this.#size--;
  }

  /** Oldest first. The one that was given last may leave meanwhile. */
  *[Symbol.iterator](): Iterator<T> {
    for (let place = this.#first; place !== undefined; ) {
      const { value, behind } = place;
      yield value;
      place = behind;
    }
  }
}
