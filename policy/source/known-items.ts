/**
 * Remembers the parsed items of top-level lists, so that a second version of a large policy costs only what differs.
 *
 * Without aliases, tags and directives, an item's value depends only on its own lines, which are the key. So no entry
 * can be stale. The parser reads a placeholder instead of the known items, and thereby confirms that they are items.
 */

import { LRUCache } from 'lru-cache';
import { itemsIn, type Place, type Placed, placeholderAt, type Span, withPlaceholders } from './place.ts';

/** Adjacent known items, each with its offset. */
interface Run extends Span {
  end: number;
  readonly items: { readonly start: number; readonly known: Placed }[];
}

type Values = Record<string, unknown>;

/** The text of all remembered items, in code units. */
const MAX_KNOWN_TEXT = 8 * 1024 * 1024;
/** Matches the start of a line with a dash, and of a line that starts at the margin. */
const LINE_START = /(?<=\n)(?: *- |[^\s#])/g;

let shared: WeakRef<KnownItems> | undefined;
/** Keeps the items while a caller has a parsed value. A broker drops its values, and so retains no item. */
const holders = new WeakMap<object, KnownItems>();

export class KnownItems {
  /** Each place is relative to the start of its item's line. */
  readonly #items = new LRUCache<string, Placed>({
    maxSize: MAX_KNOWN_TEXT,
    sizeCalculation: (_, text) => text.length,
  });

  static shared(): KnownItems {
    const items = shared?.deref() ?? new KnownItems();
    shared = new WeakRef(items);
    return items;
  }

  /** @param document the result of parsing `text`, without any issue */
  remember(text: string, { value, place: root }: Placed): void {
    for (const { list, index, place, start, end } of itemsIn(text, root)) {
      const lines = text.slice(start, end);
      if (this.#items.has(lines)) continue;
      const item = ((value as Values)[list] as unknown[])[index];
      // A slice would keep the whole text in memory.
      this.#items.set(structuredClone(lines), { value: copied(item), place: moved(place, -start) });
    }
    if (root.parts !== undefined) holders.set(value as object, this);
  }

  /**
   * Returns undefined if no item is known, or if the rest has an issue. The caller must then parse the whole text.
   * @param parse returns undefined for a text with any issue
   */
  reuse(text: string, parse: (rest: string) => Placed | undefined): Placed | undefined {
    const runs = this.#runsIn(text);
    if (runs.length === 0) return undefined;
    const rest = parse(withPlaceholders(text, runs));
    if (rest?.place.parts === undefined) return undefined;
    const pending = new Map(runs.map((run) => [placeholderAt(text, run), run]));
    const values = rest.value as Values;
    const parts = rest.place.parts.map((place) => {
      const { name, parts = [] } = place;
      const list = name === undefined ? undefined : values[name];
      if (name === undefined || !Array.isArray(list)) return place;
      const items = parts.flatMap((part, i) => expanded({ value: list[i], place: part }, pending));
      values[name] = items.map((item) => item.value);
      return { ...place, parts: items.map((item) => item.place) };
    });
    return pending.size === 0 ? { value: values, place: { ...rest.place, parts } } : undefined;
  }

  #runsIn(text: string): Run[] {
    const runs: Run[] = [];
    if (this.#items.size === 0) return runs;
    for (const { start, end } of likelyItems(text)) {
      const known = this.#items.get(text.slice(start, end));
      if (known === undefined) continue;
      let run = runs.at(-1);
      if (run?.end !== start) {
        run = { start, end, items: [] };
        runs.push(run);
      }
      run.end = end;
      run.items.push({ start, known });
    }
    return runs;
  }
}

/** Yields the lines between two outermost dashes of the same indentation. They may also be part of a string. */
function* likelyItems(text: string): Generator<Span> {
  let open: { readonly start: number; readonly dash: string } | undefined;
  for (const { 0: head, index } of text.matchAll(LINE_START)) {
    if (open !== undefined && head.length > open.dash.length) continue;
    if (head === open?.dash) yield { start: open.start, end: index };
    open = head.endsWith('- ') ? { start: index, dash: head } : undefined;
  }
}

/** Returns the items of the run that `item` stands for, and takes it out of `pending`. Any other item stays. */
function expanded(item: Placed, pending: Map<number, Run>): Placed[] {
  const { at = -1 } = item.place;
  const run = pending.get(at);
  if (run === undefined) return [item];
  pending.delete(at);
  return run.items.map(({ start, known }) => ({
    value: copied(known.value),
    place: moved(known.place, start),
  }));
}

/** Each caller gets its own objects, which have no prototype. */
function copied(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(copied);
  const copy: Values = Object.create(null);
  for (const name of Object.keys(value)) copy[name] = copied((value as Values)[name]);
  return copy;
}

function moved({ at, name, nameAt, parts }: Place, by: number): Place {
  return {
    at: at === undefined ? undefined : at + by,
    name,
    nameAt: nameAt === undefined ? undefined : nameAt + by,
    parts: parts?.map((part) => moved(part, by)),
  };
}
