/** Counts the selected rows of blocks by their values in some columns. */

import type { Group } from '../questions.ts';
import { type Block, type Column, isConstant, valuesAt } from './block.ts';

interface Sum {
  readonly values: readonly string[];
  count: number;
  minTime: number;
  maxTime: number;
  firstLeaf: number;
  lastLeaf: number;
}

/** Of a trie with a level for each column; the last level has the sums. */
interface Node {
  readonly values: readonly string[];
  children: Map<string, Node> | undefined;
  sum: Sum | undefined;
  /** The child that was asked for last: most rows agree in most columns. */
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
  // Also when it is equal: the same string is compared faster than an equal one of another block.
  node.lastValue = value;
  return node.last!;
}

/** Of a group in an answer, without its values. */
const GROUP_BYTES = 80;

/** Numbers the distinct combinations of codes among the rows, from 0 in the order in which they occur. */
export function combinationsOf(columns: readonly Column[], rows: Uint16Array): Float64Array {
  const ids = new Float64Array(rows.length);
  let span = 1;
  for (const { codes, values } of columns.filter((column) => !isConstant(column))) {
    const { length } = values;
    // Small integers are the fastest keys of a map.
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
  /** Bytes that further groups may take in an answer. */
  #room: number;
  readonly #root = nodeOf([]);
  readonly #sums: Sum[] = [];

  constructor(maxBytes: number) {
    this.#room = maxBytes;
  }

  /** @returns how many of the rows were counted: it stops when its groups fill an answer */
  add(block: Block, columns: readonly Column[], rows: Uint16Array): number {
    const times = block.times();
    const ids = combinationsOf(columns, rows);
    const sumsById: Sum[][] = [];
    for (let i = 0; i < rows.length; i++) {
      if (this.#room <= 0) return i;
      const row = rows[i]!;
      if (ids[i] === sumsById.length) sumsById.push(this.#collect(this.#root, columns, row, []));
      const time = times[row]!;
      const leaf = block.firstLeaf + row;
      for (const sum of sumsById[ids[i]!]!) {
        sum.count++;
        if (time < sum.minTime) sum.minTime = time;
        if (time > sum.maxTime) sum.maxTime = time;
        if (leaf < sum.firstLeaf) sum.firstLeaf = leaf;
        if (leaf > sum.lastLeaf) sum.lastLeaf = leaf;
      }
    }
    return rows.length;
  }

  groups(): Group[] {
    return this.#sums.map(({ minTime, maxTime, ...sum }) => ({
      ...sum,
      firstAt: new Date(minTime).toISOString(),
      lastAt: new Date(maxTime).toISOString(),
    }));
  }

  /** Adds to `found` the sums below the node in which the row counts. */
  #collect(node: Node, columns: readonly Column[], row: number, found: Sum[]): Sum[] {
    let at = node;
    for (let level = node.values.length; level < columns.length; level++) {
      const column = columns[level]!;
      const code = column.codes[row]!;
      // Few rows have several values, and only those need a list of them.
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
    this.#sums.push(sum);
    this.#room -= GROUP_BYTES + Buffer.byteLength(values.join()) + 2 * values.length;
    return sum;
  }
}
