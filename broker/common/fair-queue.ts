/** What flows pay for their items, if these differ in cost. */
interface Costs {
  /** Called once for every served item. */
  billOf(flow: string): number;
  /** How far a flow that has used less than its share may go before the others. */
  credit(): number;
}

const EQUAL_COSTS: Costs = { billOf: () => 1, credit: () => 0 };

/**
 * Start-time fair queueing (Goyal, Vin and Cheng, 1996), with one flow per workload. Each flow gets its weighted share,
 * and an idle flow earns only a bounded credit. A flow's items stay in order unless one cannot be served now.
 */
export class FairQueue<T> {
  readonly #flows = new Map<string, Flow<T>>();
  /** Min-heap of the non-empty flows, ordered by start tag. */
  readonly #heap: Flow<T>[] = [];
  readonly #weightOf: (flow: string) => number;
  readonly #costs: Costs;
  /** Follows the start tag of the first flow in line. */
  #virtualTime = 0;
  #size = 0;

  /** Weights below 1 count as 1. */
  constructor(weightOf: (flow: string) => number, costs: Costs = EQUAL_COSTS) {
    this.#costs = costs;
    this.#weightOf = weightOf;
  }

  get size(): number {
    return this.#size;
  }

  lengthOf(flow: string): number {
    return this.#flows.get(flow)?.length ?? 0;
  }

  get flows(): number {
    return this.#heap.length;
  }

  /** Returns a lower bound on the number of items that would be dispatched before a new item of flow `name`. */
  ahead(name: string): number {
    const own = this.lengthOf(name);
    if (own === 0) return 0;
    const weight = Math.max(1, this.#weightOf(name));
    let total = own;
    for (const other of this.#heap) {
      if (other.name === name) continue;
      total += Math.min(other.length, Math.floor((own * Math.max(1, this.#weightOf(other.name))) / weight));
    }
    return total;
  }

  firstOf(name: string): T | undefined {
    return this.lengthOf(name) === 0 ? undefined : this.#flows.get(name)?.first;
  }

  /** With `isNext`, the item goes before the others of its flow. */
  push(name: string, item: T, isNext = false): void {
    let flow = this.#flows.get(name);
    if (flow === undefined) {
      flow = new Flow(name, this.#earliestTag);
      this.#flows.set(name, flow);
    }
    if (isNext) flow.unshift(item);
    else flow.push(item);
    this.#size++;
    if (flow.length === 1) {
      flow.tag = Math.max(flow.tag, this.#earliestTag);
      this.#add(flow);
    }
  }

  /**
   * Removes the first item, in fair order, that `serve` accepts, and returns true. Tries only each flow's first.
   * An item that is `dropped` costs its flow no turn.
   */
  take(serve: (item: T) => boolean | 'dropped'): boolean {
    const passed: Flow<T>[] = [];
    let taken: Flow<T> | undefined;
    while (taken === undefined) {
      const flow = this.#removeFirst();
      if (flow === undefined) break;
      const outcome = serve(flow.first);
      if (outcome === false) {
        passed.push(flow);
        continue;
      }
      taken = flow;
      this.#virtualTime = Math.max(this.#virtualTime, (passed[0] ?? flow).tag);
      flow.shift();
      this.#size--;
      const bill = outcome === true ? this.#costs.billOf(flow.name) : 0;
      flow.tag += bill / Math.max(1, this.#weightOf(flow.name));
      if (flow.length > 0) this.#add(flow);
    }
    for (const flow of passed) this.#add(flow);
    // Retire it only now, because `#retire` clears all flows if the heap is empty.
    if (taken?.length === 0) this.#retire(taken);
    return taken !== undefined;
  }

  /** Removes all items for which `isDone` is true, without charging their flows. */
  sweep(isDone: (item: T) => boolean): void {
    const before = this.#heap.splice(0);
    for (const flow of before) {
      this.#size -= flow.remove(isDone);
      if (flow.length > 0) this.#add(flow);
    }
    // Retire flows only after the heap is rebuilt, because `#retire` clears all flows if the heap is empty.
    for (const flow of before) if (flow.length === 0) this.#retire(flow);
    // An empty flow needs to be kept only while its tag is ahead of that of a new one.
    for (const [name, flow] of this.#flows) {
      if (flow.length === 0 && flow.tag <= this.#earliestTag) this.#flows.delete(name);
    }
  }

  get #earliestTag(): number {
    return this.#virtualTime - this.#costs.credit();
  }

  #retire(flow: Flow<T>): void {
    // The queue is empty, so the tags can restart at zero.
    if (this.#heap.length === 0) {
      this.#flows.clear();
      this.#virtualTime = 0;
      return;
    }
    if (flow.tag <= this.#earliestTag) this.#flows.delete(flow.name);
  }

  #add(flow: Flow<T>): void {
    const heap = this.#heap;
    let at = heap.length;
    heap.push(flow);
    while (at > 0) {
      const above = (at - 1) >> 1;
      if (heap[above]!.tag <= flow.tag) break;
      heap[at] = heap[above]!;
      at = above;
    }
    heap[at] = flow;
  }

  #removeFirst(): Flow<T> | undefined {
    const heap = this.#heap;
    const first = heap[0];
    const last = heap.pop();
    if (last === undefined || first === last) return first;
    let at = 0;
    for (;;) {
      let below = at * 2 + 1;
      if (below >= heap.length) break;
      if (below + 1 < heap.length && heap[below + 1]!.tag < heap[below]!.tag) below++;
      if (heap[below]!.tag >= last.tag) break;
      heap[at] = heap[below]!;
      at = below;
    }
    heap[at] = last;
    return first;
  }
}

class Flow<T> {
  readonly name: string;
  /** Virtual time at which its next item starts. */
  tag: number;
  #items: (T | undefined)[] = [];
  #head = 0;

  constructor(name: string, tag: number) {
    this.name = name;
    this.tag = tag;
  }

  get length(): number {
    return this.#items.length - this.#head;
  }

  get first(): T {
    return this.#items[this.#head]!;
  }

  push(item: T): void {
    this.#items.push(item);
  }

  unshift(item: T): void {
    this.#items.splice(this.#head, 0, item);
  }

  shift(): void {
    // Clear the slot so that the item can be garbage-collected.
    this.#items[this.#head++] = undefined;
    if (this.#head === this.#items.length) {
      this.#items = [];
      this.#head = 0;
    } else if (this.#head > 1024) {
      this.#items = this.#items.slice(this.#head);
      this.#head = 0;
    }
  }

  remove(isDone: (item: T) => boolean): number {
    const before = this.length;
    this.#items = this.#items.slice(this.#head).filter((item) => !isDone(item!));
    this.#head = 0;
    return before - this.#items.length;
  }
}
