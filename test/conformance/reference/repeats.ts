/** Lets a generated page describe an option or a key once, and refer to that description afterwards. */

/** A reference to less text than this costs the reader more than a repeat. */
const MIN_WORDS = 12;

export interface Split<Item> {
  /** The items to describe here. */
  readonly own: readonly Item[];
  /** The other items, by the place that describes them. */
  readonly shared: readonly [place: string, items: Item[]][];
}

export class Repeats {
  readonly #firstPlaces = new Map<string, string>();
  readonly #minItems: number;

  /** @param minItems the fewest items that one reference may replace */
  constructor(minItems = 1) {
    this.#minItems = minItems;
  }

  /** Splits the items of each place, in the page's order. Two items are the same if `textOf` gives the same text. */
  split<Item>(place: string, items: readonly Item[], textOf: (item: Item) => string): Split<Item> {
    const byFirstPlace = Map.groupBy(items, (item) => this.#firstPlaces.getOrInsert(textOf(item), place));
    byFirstPlace.delete(place);
    const isLong = (group: Item[]) => group.map(textOf).join(' ').split(/\s+/).length >= MIN_WORDS;
    const shared = [...byFirstPlace].filter(([, group]) => group.length >= this.#minItems && isLong(group));
    return { own: items.filter((item) => !shared.some(([, group]) => group.includes(item))), shared };
  }
}
