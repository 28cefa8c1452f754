/** Counts the selected rows of index blocks, grouped by their values in the given columns. */

import type { Group } from '../queries.ts';
import { type Block, type Column, isConstant, valuesAt } from './block.ts';

export interface Sum {
  readonly values: readonly string[];
  count: number;
  minTime: number;
  maxTime: number;
  firstLeaf: number;
  lastLeaf: number;
}

/** A node in a trie that has one level per column. The leaves hold the totals. */
interface Node {
  readonly values: readonly string[];
  children: Map<string, Node> | undefined;
  sum: Sum | undefined;
  /** Caches the last child lookup, because most rows have the same value in most columns. */
  lastValue: string | undefined;
  last: Node | undefined;
}

function nodeOf(values: readonly string[]): Node {
  return { values, children: undefined, sum: undefined, lastValue: undefined, last: undefined };
}

function childOf(node: Node, value: string): Node {
  if (node.lastValue !== value) {
    node.children ??= new Map();
    node.last = node.children.get(value) ?? node.children.getOrInsert(value, nodeOf([...node.values, value]));
  }
  // Assign even if equal, because identical strings compare faster than equal ones from other blocks.
  node.lastValue = value;
  return node.last!;
}

/** Size of one group in a response, excluding its values. */
const GROUP_BYTES = 80;

/** Returns an id for each row's combination of codes. Ids start at 0, in order of first occurrence. */
export function combinationsOf(columns: readonly Column[], rows: Uint16Array): Float64Array {
  const ids = new Float64Array(rows.length);
  let span = 1;
  for (const { codes, values } of columns.filter((column) => !isConstant(column))) {
    const { length } = values;
    // Keep the ids small, because small integers are the fastest Map keys.
    if (span * length > 2 ** 30) span = renumber(ids);
    for (let i = 0; i < rows.length; i++) ids[i] = ids[i]! * length + codes[rows[i]!]!;
    span *= length;
  }
  renumber(ids);
  return ids;
}

function renumber(ids: Float64Array): number {
  const numbers = new Map<number, number>();
  for (let i = 0; i < ids.length; i++)
    ids[i] = numbers.get(ids[i]!) ?? numbers.getOrInsert(ids[i]!, numbers.size);
  return numbers.size;
}

export class GroupCounter {
  #remainingBytes: number;
  readonly #root = nodeOf([]);
  readonly sums: Sum[] = [];
  /** Number of entries counted. */
  total = 0;

  constructor(maxBytes: number) {
    this.#remainingBytes = maxBytes;
  }

  /** @returns the number of rows counted, which is lower than `rows.length` if the response is full */
  add(block: Block, columns: readonly Column[], rows: Uint16Array): number {
    const { sums } = block;
    const times = block.times();
    const ids = combinationsOf(columns, rows);
    const sumsById: Sum[][] = [];
    for (let i = 0; i < rows.length; i++) {
      if (this.#remainingBytes <= 0) return i;
      const row = rows[i]!;
      if (ids[i] === sumsById.length) sumsById.push(this.#collect(this.#root, columns, row, []));
      const count = sums ? sums.count[row]! : 1;
      const minTime = times[row]!;
      const maxTime = sums ? sums.maxTime[row]! : minTime;
      const firstLeaf = sums ? sums.firstLeaf[row]! : block.firstLeaf + row;
      const lastLeaf = sums ? sums.lastLeaf[row]! : firstLeaf;
      this.total += count;
      for (const sum of sumsById[ids[i]!]!) {
        sum.count += count;
        if (minTime < sum.minTime) sum.minTime = minTime;
        if (maxTime > sum.maxTime) sum.maxTime = maxTime;
        if (firstLeaf < sum.firstLeaf) sum.firstLeaf = firstLeaf;
        if (lastLeaf > sum.lastLeaf) sum.lastLeaf = lastLeaf;
      }
    }
    return rows.length;
  }

  groups(): Group[] {
    return this.sums.map(({ minTime, maxTime, ...sum }) => ({
      ...sum,
      firstAt: new Date(minTime).toISOString(),
      lastAt: new Date(maxTime).toISOString(),
    }));
  }

  #collect(node: Node, columns: readonly Column[], row: number, found: Sum[]): Sum[] {
    let at = node;
    for (let level = node.values.length; level < columns.length; level++) {
      const column = columns[level]!;
      const code = column.codes[row]!;
      // Only the few rows with several values need to allocate a list.
      if (column.parents[code] !== 0) {
        for (const value of valuesAt(column, row)) this.#collect(childOf(at, value), columns, row, found);
        return found;
      }
      at = childOf(at, column.values[code]!);
    }
    at.sum ??= this.#newSum(at.values);
    found.push(at.sum);
    return found;
  }

  #newSum(values: readonly string[]): Sum {
    const most = Number.POSITIVE_INFINITY;
    const sum = { values, count: 0, minTime: most, maxTime: -most, firstLeaf: most, lastLeaf: 0 };
    this.sums.push(sum);
    this.#remainingBytes -= GROUP_BYTES + Buffer.byteLength(values.join()) + 2 * values.length;
    return sum;
  }
}
