/** An insertion-ordered list with constant-time removal. */

export interface ListNode<T> {
  readonly value: T;
  previous: ListNode<T> | undefined;
  next: ListNode<T> | undefined;
}

/** Replaces a Set, where V8 skips deleted entries to find the oldest one: 6 µs with a turnover of 12,000. */
export class LinkedList<T> implements Iterable<T> {
  #first: ListNode<T> | undefined;
  #last: ListNode<T> | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get first(): ListNode<T> | undefined {
    return this.#first;
  }

  append(value: T): ListNode<T> {
    const node: ListNode<T> = { value, previous: this.#last, next: undefined };
    if (this.#last === undefined) this.#first = node;
    else this.#last.next = node;
    this.#last = node;
    this.#size++;
    return node;
  }

  /** @param node a node that is still in this list */
  remove(node: ListNode<T>): void {
    const { previous, next } = node;
    if (previous === undefined) this.#first = next;
    else previous.next = next;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
    // Unlink the node, so that a leftover reference to it keeps no other nodes alive.
    node.previous = undefined;
    node.next = undefined;
    this.#size--;
  }

  /** Iterates from the oldest value. The current value may be removed during iteration. */
  *[Symbol.iterator](): Iterator<T> {
    for (let node = this.#first; node !== undefined;) {
      const { value, next } = node;
      yield value;
      node = next;
    }
  }
}
