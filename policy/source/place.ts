/** Describes where the values of a parsed YAML text are written, and finds the items of its top-level lists. */

/** The position of a value and its children, as offsets in code units. */
export interface Place {
  readonly at: number | undefined;
  /** Set for the value of a mapping key. */
  readonly name: string | undefined;
  readonly nameAt: number | undefined;
  /** In document order. */
  readonly parts: readonly Place[] | undefined;
}

export interface Placed {
  readonly value: unknown;
  readonly place: Place;
}

/** Whole lines, from the dash of a list item up to the dash of a later item of the same list. */
export interface Span {
  readonly start: number;
  readonly end: number;
}

interface Item extends Span {
  readonly list: string;
  readonly index: number;
  readonly place: Place;
}

const DASH_LINE = /(?<=\n( *- +))/y;

/** Yields the mappings and lists in top-level block lists. Omits a list's last item, whose end no dash marks. */
export function* itemsIn(text: string, root: Place): Generator<Item> {
  for (const { name: list, parts = [] } of root.parts ?? []) {
    if (list === undefined) continue;
    const starts = parts.map((place) => dashLine(text, place));
    for (const [index, place] of parts.entries()) {
      const start = starts[index];
      const end = starts[index + 1];
      if (start === undefined || end === undefined || place.parts === undefined) continue;
      yield { list, index, place, start, end };
    }
  }
}

/** Returns the start of an item's line, if only its dash precedes it there. */
function dashLine(text: string, place: Place): number | undefined {
  if (place.at === undefined || place.name !== undefined) return undefined;
  DASH_LINE.lastIndex = place.at;
  const dash = DASH_LINE.exec(text)?.[1];
  return dash === undefined ? undefined : place.at - dash.length;
}

/** Replaces each span with the item `0` and spaces, so that every other offset stays. The spans must be in order. */
export function withPlaceholders(text: string, spans: readonly Span[]): string {
  let result = '';
  for (const span of spans) {
    const head = `${text.slice(result.length, placeholderAt(text, span))}0`;
    result += `${head.padEnd(span.end - 1 - result.length)}\n`;
  }
  return result + text.slice(result.length);
}

export function placeholderAt(text: string, { start }: Span): number {
  return text.indexOf('-', start) + 2;
}
