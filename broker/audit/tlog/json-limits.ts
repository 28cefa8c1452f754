/** Measures the JSON of bundles and proofs before it is parsed: small or nested values cost many times their size. */

import { MAX_ENTRY_BYTES } from './tile.ts';

interface JsonLimits {
  /** The most list items and members in the whole text. */
  readonly items: number;
  readonly depth: number;
}

/** The depth is far above that of any entry that a broker writes, and far below what overflows a recursive reader. */
const ENTRY_LIMITS = { items: MAX_ENTRY_BYTES, depth: 256 };

/** Like `exceededJsonLimit`, for an audit entry. A receipt is no assurance, because a PIN holder has the log key. */
export function exceededEntryLimit(text: string): string | undefined {
  if (Buffer.byteLength(text) > MAX_ENTRY_BYTES) return `is longer than ${MAX_ENTRY_BYTES} bytes`;
  // No text this short has too many items, and none with so few brackets is too deep.
  if (countOf('{', text) + countOf('[', text) <= ENTRY_LIMITS.depth) return undefined;
  return exceededJsonLimit(text, ENTRY_LIMITS);
}

/** Returns the limit that `text` exceeds, as a phrase that follows "it", or undefined. Does not check the syntax. */
export function exceededJsonLimit(text: string, limits: JsonLimits): string | undefined {
  let items = 0;
  let depth = 0;
  for (let at = 0; at < text.length; at++) {
    switch (text[at]) {
      case '"':
        at = endOfString(text, at);
        break;
      case '[':
      case '{':
        items++;
        depth++;
        break;
      case ']':
      case '}':
        depth--;
        break;
      case ',':
        items++;
        break;
      default:
        break;
    }
    if (depth > limits.depth) return `is nested deeper than ${limits.depth} levels`;
    if (items > limits.items) return `has more than ${limits.items} items`;
  }
  return undefined;
}

function countOf(character: string, text: string): number {
  let count = 0;
  for (let at = text.indexOf(character); at >= 0; at = text.indexOf(character, at + 1)) count++;
  return count;
}

function endOfString(text: string, start: number): number {
  let at = start + 1;
  while (at < text.length && text[at] !== '"') at += text[at] === '\\' ? 2 : 1;
  return at;
}
