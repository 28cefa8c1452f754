/** Limits the items of a YAML file while it is parsed. The parser keeps about a kilobyte for an item of two bytes. */

import type { CST } from 'yaml';

/** `text` is the content of a plain or block scalar. */
export type LexemeType = CST.TokenType | 'text' | null;

export interface ItemLimits {
  /** The most lines, and the most items in the whole file. */
  readonly inFile: number;
  readonly inCollection: number;
}

/** Each starts an item, a collection or a document, or separates two items. */
const STRUCTURE: ReadonlySet<LexemeType> = new Set([
  'seq-item-ind',
  'explicit-key-ind',
  'map-value-ind',
  'comma',
  'flow-seq-start',
  'flow-map-start',
  'doc-start',
  'doc-end',
]);

export class ItemCounter {
  readonly #limits: ItemLimits;
  #items = 0;
  #lines = 0;

  constructor(limits: ItemLimits) {
    this.#limits = limits;
  }

  /**
   * Counts one lexeme, and returns the problem once a limit is exceeded.
   * @param open the innermost token that the parser is building
   */
  add(type: LexemeType, open: CST.Token | undefined): string | undefined {
    const { inFile, inCollection } = this.#limits;
    if (type === 'newline') this.#lines++;
    if (STRUCTURE.has(type)) this.#items++;
    if (this.#lines > inFile) return `the file has more than ${inFile} lines`;
    if (this.#items > inFile) return `the file has more than ${inFile} items`;
    const siblings = open !== undefined && 'items' in open ? open.items.length : 0;
    return siblings > inCollection ? `a list or mapping has more than ${inCollection} items` : undefined;
  }
}
