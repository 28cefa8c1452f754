/**
 * Cuts items out of the top-level lists of a YAML text without parsing it, so that a caller need not parse the items
 * that it has no use for. The text must be a valid policy: without aliases, an item's value depends only on its own lines.
 * A list in flow style is left whole.
 */

import { decodeLossily } from '../../broker/base/decode.ts';

interface List {
  readonly name: string;
  /** The text of each item, with its indentation. */
  readonly items: string[];
  /** The start of each item's first line, such as `  -`. */
  dash: string | undefined;
}

const BLANK = /^\s*(?:#.*)?\s*$/;
const LIST_NAME = /^([a-zA-Z]+):\s*(?:\s#.*)?\s*$/;
const DASH = /^ *-(?=\s|$)/;
const DOCUMENT_START = /^---(?:\s+#.*)?\s*$/;

export class ListItems {
  readonly #bytes: Uint8Array;
  /** Lines and lists, in the order of the text. */
  readonly #parts: (string | List)[] = [];

  /** @param names the lists to cut, in every document of the text */
  constructor(bytes: Uint8Array, names: readonly string[]) {
    this.#bytes = bytes;
    this.#split(decodeLossily(bytes, 'the policy').replace(/\n$/, '').split('\n'), names);
  }

  /** Returns the text with only those items that `isKept` accepts. */
  keeping(isKept: (item: string, list: string) => boolean): Uint8Array {
    if (this.#lists().length === 0) return this.#bytes;
    const lines = this.#parts.flatMap((part) => {
      if (typeof part === 'string') return part;
      const kept = part.items.filter((item) => isKept(item, part.name));
      return kept.length === 0 ? `${part.name}: []` : [`${part.name}:`, ...kept];
    });
    return new TextEncoder().encode(`${lines.join('\n')}\n`);
  }

  /** Returns the text without the items that `other` has too, spelled alike, unless `isKept` accepts them. */
  without(other: ListItems, isKept: (item: string) => boolean = () => false): Uint8Array {
    const byName = Map.groupBy(other.#lists(), ({ name }) => name);
    const known = new Map(
      [...byName].map(([name, lists]) => [name, new Set(lists.flatMap(({ items }) => items))]),
    );
    return this.keeping((item, list) => known.get(list)?.has(item) !== true || isKept(item));
  }

  #lists(): List[] {
    return this.#parts.filter((part) => typeof part !== 'string');
  }

  #split(lines: readonly string[], names: readonly string[]): void {
    let list: List | undefined;
    /** Undefined until a document's first value. Within `{ }`, indentation means nothing. */
    let isBlockStyle: boolean | undefined;
    for (const [i, line] of lines.entries()) {
      if (list !== undefined && addLine(list, line)) continue;
      list = undefined;
      if (DOCUMENT_START.test(line)) isBlockStyle = undefined;
      else if (!BLANK.test(line)) isBlockStyle ??= /^[a-zA-Z]+:/.test(line);
      const name = LIST_NAME.exec(line)?.[1] ?? '';
      if (isBlockStyle && names.includes(name) && DASH.test(nextValueLine(lines, i))) {
        list = { name, items: [], dash: undefined };
      }
      this.#parts.push(list ?? line);
    }
  }
}

function nextValueLine(lines: readonly string[], after: number): string {
  return lines.find((line, i) => i > after && !BLANK.test(line)) ?? '';
}

/** Returns false if the line is the first after the list. */
function addLine(list: List, line: string): boolean {
  const dash = DASH.exec(line)?.[0];
  list.dash ??= dash;
  if (dash !== undefined && dash === list.dash) {
    list.items.push(line);
    return true;
  }
  if (!line.startsWith(' ') && !BLANK.test(line)) return false;
  if (list.items.length > 0) list.items[list.items.length - 1] += `\n${line}`;
  return true;
}
