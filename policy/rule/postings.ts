/** Intersects sets of numbered items. Large sets become bit sets, so that no query takes a step for each item. */

/** A set this small is not worth narrowing further. */
const FEW = 8;
/** Testing this many items costs about as much as one pass over a bit set. */
export const MANY = 32;

/** The items that have one property, in ascending order. */
export class Postings {
  readonly items: number[] = [];
  #bits: Uint32Array | undefined;

  /** Items must be added in order, and before the first query. */
  add(item: number): void {
    if (this.items.at(-1) !== item) this.items.push(item);
  }

  addTo(bits: Uint32Array): void {
    if (this.items.length <= bits.length) {
      setBits(bits, this.items);
      return;
    }
    this.#bits ??= setBits(new Uint32Array(bits.length), this.items);
    const own = this.#bits;
    for (let i = 0; i < bits.length; i++) bits[i] = (bits[i] ?? 0) | (own[i] ?? 0);
  }
}

/** Passes the items that are in any of the postings. */
export type Filter = readonly Postings[];

/** Indexes items by their values of one property. */
export class PropertyIndex<Value> {
  readonly #byValue = new Map<Value, Postings>();
  readonly #unrestricted = new Postings();

  /** @param values undefined if the item may have any value */
  add(item: number, values: readonly Value[] | undefined): void {
    if (values === undefined) this.#unrestricted.add(item);
    for (const value of values ?? []) {
      this.#byValue.getOrInsertComputed(value, () => new Postings()).add(item);
    }
  }

  /** Passes the items that may have one of the values. */
  filter(values: readonly Value[]): Filter {
    return [this.#unrestricted, ...values.flatMap((value) => this.#byValue.get(value) ?? [])];
  }
}

/**
 * Visits, in ascending order, every item below `count` that passes all filters, and maybe a few others. Returns the
 * first that `visit` accepts. Reads no further filter after one that passes few items.
 */
export function findInAll(
  filters: Iterable<Filter>,
  count: number,
  visit: (item: number) => boolean,
): number | undefined {
  const large: Filter[] = [];
  for (const filter of filters) {
    if (sizeOf(filter) <= FEW) return itemsOf(filter).find(visit);
    large.push(filter);
  }
  const passed = new Uint32Array(Math.ceil(count / 32)).fill(~0);
  const bits = new Uint32Array(passed.length);
  for (const filter of large) {
    if (filter.some(({ items }) => items.length === count)) continue;
    bits.fill(0);
    for (const postings of filter) postings.addTo(bits);
    for (let i = 0; i < bits.length; i++) passed[i] = (passed[i] ?? 0) & (bits[i] ?? 0);
  }
  return findInBits(passed, (item) => item < count && visit(item));
}

function findInBits(bits: Uint32Array, visit: (item: number) => boolean): number | undefined {
  for (let i = 0; i < bits.length; i++) {
    for (let word = (bits[i] ?? 0) | 0; word !== 0; word &= word - 1) {
      const item = i * 32 + 31 - Math.clz32(word & -word);
      if (visit(item)) return item;
    }
  }
  return undefined;
}

function sizeOf(filter: Filter): number {
  return filter.reduce((sum, { items }) => sum + items.length, 0);
}

function itemsOf(filter: Filter): number[] {
  return [...new Set(filter.flatMap(({ items }) => items))].sort((a, b) => a - b);
}

function setBits(bits: Uint32Array, items: readonly number[]): Uint32Array {
  for (const item of items) bits[item >> 5] = (bits[item >> 5] ?? 0) | (1 << (item & 31));
  return bits;
}
