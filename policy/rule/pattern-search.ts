/** Finds the patterns that may overlap another, wherever their wildcards are. */

import type { Pattern } from './pattern.ts';
import { type Filter, findInAll, Postings, PropertyIndex } from './postings.ts';

/** A segment's index from the start, or a negative one from the end, or the number of segments. */
type Place = number | 'length';

export class PatternSearch {
  readonly #patterns: Pattern[] = [];
  /** For each of `#patterns`, the items that list it. */
  readonly #users: Postings[] = [];
  readonly #byPlace = new Map<Place, PropertyIndex<string>>();

  /** @param lists the patterns of each item */
  constructor(lists: readonly (readonly Pattern[])[]) {
    const byText = new Map<string, Postings>();
    for (const [item, patterns] of lists.entries()) {
      for (const pattern of patterns) {
        byText.getOrInsertComputed(pattern.text, () => this.#add(pattern)).add(item);
      }
    }
  }

  /** Passes every item that shares a name with one of `patterns`. Undefined if over `max` patterns may do so. */
  filter(patterns: readonly Pattern[], max: number): Filter | undefined {
    const found: Postings[] = [];
    const exceedsMax = (index: number): boolean => found.push(this.#users[index] ?? new Postings()) > max;
    for (const pattern of patterns) {
      if (findInAll(this.#filtersOf(pattern), this.#patterns.length, exceedsMax) !== undefined) {
        return undefined;
      }
    }
    return found;
  }

  #add(pattern: Pattern): Postings {
    const users = new Postings();
    this.#patterns.push(pattern);
    this.#users.push(users);
    return users;
  }

  /** Starts with the last segments, which usually tell names apart. */
  *#filtersOf(pattern: Pattern): Generator<Filter> {
    const { length } = pattern.segments;
    const fromStart = pattern.segments.map((_, i) => length - 1 - i);
    const places: Place[] = [...fromStart, ...fromStart.map((i) => i - length), 'length'];
    for (const place of places) {
      const value = valueAt(pattern, place);
      if (value !== undefined) yield this.#indexOf(place).filter([value]);
    }
  }

  #indexOf(place: Place): PropertyIndex<string> {
    return this.#byPlace.getOrInsertComputed(place, () => {
      const index = new PropertyIndex<string>();
      for (const [i, pattern] of this.#patterns.entries()) {
        const value = valueAt(pattern, place);
        index.add(i, value === undefined ? undefined : [value]);
      }
      return index;
    });
  }
}

function valueAt(pattern: Pattern, place: Place): string | undefined {
  if (place !== 'length') return literalAt(pattern, place);
  return pattern.segments.includes('**') ? undefined : String(pattern.segments.length);
}

/** Returns the segment that every matching name has at this index. A negative index counts from the end. */
export function literalAt({ segments }: Pattern, index: number): string | undefined {
  const segment = segments.at(index);
  if (segment === '*') return undefined;
  const run = index < 0 ? segments.lastIndexOf('**') : segments.indexOf('**');
  if (run < 0) return segment;
  const isFixed = index < 0 ? segments.length + index > run : index < run;
  return isFixed ? segment : undefined;
}
