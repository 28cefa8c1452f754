/** Represents a run of consecutive entries as dictionary-encoded columns, one per dimension. */

import type { EntryDraft } from '../../entry/entry.ts';
import { boundString } from '../../entry/entry-format.ts';
import { claimDimension, type DigestDimension, evidenceOf, FIELDS, isValue } from '../dimensions.ts';

/** 16 entry bundles. Filtering or storing one block is the longest uninterrupted step on the event loop. */
export const BLOCK_ROWS = 4096;

/**
 * Each row has a code that identifies its set of values. Code 0 is the empty set. Any other code is the set of the
 * smaller code `parents[code]`, plus `values[code]`.
 */
export interface Column {
  readonly codes: Uint32Array;
  readonly values: readonly string[];
  readonly parents: readonly number[];
}

export const EMPTY_COLUMN: Column = { codes: new Uint32Array(BLOCK_ROWS), values: [''], parents: [0] };

/** Shared, read-only codes for a stored column whose rows all have the same single value, which is the common case. */
export const ALL_FIRST: Uint32Array = new Uint32Array(BLOCK_ROWS).fill(1);

export function isConstant({ codes }: Column): boolean {
  return codes === ALL_FIRST || codes === EMPTY_COLUMN.codes;
}

export type RowSums = Readonly<
  Record<'count' | 'minTime' | 'maxTime' | 'firstLeaf' | 'lastLeaf', Float64Array>
>;

export interface Block {
  /** Set in a part of a rollup, where a row stands for several entries. */
  readonly sums?: RowSums;
  readonly firstLeaf: number;
  /** Number of leading entries that were already pruned when the block was built. */
  readonly prunedRows: number;
  /** Earliest and latest entry time, in Unix milliseconds. */
  readonly minTime: number;
  readonly maxTime: number;
  /** Returns each row's time in Unix milliseconds, or NaN for a pruned entry. */
  times(): Float64Array;
  /** Returns each row's `fingerprint`, or 0 if the entry has no such digest. */
  fingerprints(name: DigestDimension): Uint32Array;
  column(name: string): Column;
}

/** Reduces a digest to a non-zero 30-bit hash. A match is only a candidate and must be confirmed against the entry. */
export function fingerprint(digest: string): number {
  let hash = 0;
  for (let i = 0; i < 8; i++) hash = Math.imul(hash ^ digest.charCodeAt(i), 0x01000193);
  return hash >>> 2 || 1;
}

/** Returns the row's values, or `['']` if it has none. */
export function valuesAt({ codes, values, parents }: Column, row: number): string[] {
  let code = codes[row]!;
  const found = [values[code]!];
  for (code = parents[code]!; code !== 0; code = parents[code]!)
    if (!found.includes(values[code]!)) found.push(values[code]!);
  return found;
}

const HINTS = 1024;

export class ColumnBuilder implements Column {
  readonly codes: Uint32Array = new Uint32Array(BLOCK_ROWS);
  readonly values: string[] = [''];
  readonly parents: number[] = [0];
  /** Indexed by code. Maps a value to the code for that set plus the value. */
  readonly #children: (Map<string | number, number> | undefined)[] = [undefined];
  readonly #bound: number;
  /** Indexed by code: the original, untruncated value, and the most recently used child. */
  readonly #given: unknown[] = [undefined];
  readonly #lastChild: number[] = [0];
  /** Indexed by hint: the code of the first value in the most recent row with that hint. */
  readonly #lastFirst = new Uint32Array(HINTS);

  /** @param bound the length in bytes at which the log truncates this value; drafts are not yet truncated */
  constructor(bound: number = Number.POSITIVE_INFINITY) {
    this.#bound = bound;
  }

  /** Ignores all but numbers and non-empty strings. Rows with the same `hint` probably share a value. */
  add(row: number, value: unknown, hint = 0): void {
    if (!isValue(value)) return;
    const parent = this.codes[row]!;
    let code = parent === 0 ? this.#lastFirst[hint % HINTS]! : this.#lastChild[parent]!;
    if (this.#given[code] !== value) {
      code = this.#codeOf(parent, value);
      if (parent === 0) this.#lastFirst[hint % HINTS] = code;
      else this.#lastChild[parent] = code;
    }
    this.codes[row] = code;
  }

  #codeOf(parent: number, value: string | number): number {
    this.#children[parent] ??= new Map();
    const children = this.#children[parent];
    let code = children.get(value);
    if (code === undefined) {
      code = this.values.push(boundString(String(value), this.#bound).toWellFormed()) - 1;
      this.parents.push(parent);
      this.#given.push(value);
      this.#lastChild.push(0);
      this.#children.push(undefined);
      children.set(value, code);
    }
    return code;
  }
}

/** A block under construction. Existing rows never change, so queries can read it while it fills. */
export class BlockBuilder implements Block {
  readonly firstLeaf: number;
  readonly prunedRows: number;
  readonly columns: Map<string, ColumnBuilder> = new Map();
  minTime: number = Number.POSITIVE_INFINITY;
  maxTime: number = Number.NEGATIVE_INFINITY;
  #rows = 0;
  #hour = { text: '1970-01-01T00', ms: 0 };
  readonly #times = new Float64Array(BLOCK_ROWS);
  readonly #fingerprints = { input: new Uint32Array(BLOCK_ROWS), output: new Uint32Array(BLOCK_ROWS) };
  readonly #fields = Object.entries(FIELDS).map(([name, { of, bound }]) => ({
    of,
    column: this.#column(name, bound),
  }));
  readonly #workloads = this.#column('workload').codes;
  /** Keyed by issuer and claim name, to avoid building the dimension's name for every entry. */
  readonly #claims = new Map<string, Map<string, ColumnBuilder>>();

  constructor(firstLeaf: number, prunedRows = 0) {
    this.firstLeaf = firstLeaf;
    this.prunedRows = prunedRows;
  }

  get nextLeaf(): number {
    return this.firstLeaf + this.#rows;
  }

  get isFull(): boolean {
    return this.#rows === BLOCK_ROWS;
  }

  /** @param time in the entry format, such as `2026-03-01T12:00:00.000Z` */
  add(entry: EntryDraft, time: string): void {
    const row = this.#rows++;
    const ms = this.#millisecondsOf(time);
    this.#times[row] = ms;
    if (ms < this.minTime) this.minTime = ms;
    if (ms > this.maxTime) this.maxTime = ms;
    const { input, output } = entry;
    if (typeof input?.sha256 === 'string') this.#fingerprints.input[row] = fingerprint(input.sha256);
    if (typeof output?.sha256 === 'string') this.#fingerprints.output[row] = fingerprint(output.sha256);
    const evidence = evidenceOf(entry);
    for (const { of, column } of this.#fields) {
      const value = of(entry, evidence);
      if (value === undefined) continue;
      // A workload usually repeats its credential, key, rule and address. Its column is filled first.
      const hint = this.#workloads[row];
      if (Array.isArray(value)) for (const one of value) column.add(row, one, hint);
      else column.add(row, value, hint);
    }
    if (evidence === undefined) return;
    for (const { issuer, sub, claims } of evidence) {
      if (typeof issuer !== 'string') continue;
      this.#claim(issuer, 'sub').add(row, sub);
      for (const name in claims) this.#claim(issuer, name).add(row, claims[name]);
    }
  }

  skip(): void {
    this.#times[this.#rows++] = Number.NaN;
  }

  times(): Float64Array {
    return this.#times;
  }

  fingerprints(name: DigestDimension): Uint32Array {
    return this.#fingerprints[name];
  }

  column(name: string): Column {
    return this.columns.get(name) ?? EMPTY_COLUMN;
  }

  /** Caches the parsed hour. Calling `Date.parse` for each entry would take a tenth of the indexing time. */
  #millisecondsOf(time: string): number {
    if (!time.startsWith(this.#hour.text)) {
      const text = time.slice(0, 13);
      // NaN would hide the entry from all queries.
      this.#hour = { text, ms: Date.parse(`${text}:00:00Z`) || 0 };
    }
    return (
      this.#hour.ms + numberAt(time, 14, 16) * 60_000 + numberAt(time, 17, 19) * 1000 + numberAt(time, 20, 23)
    );
  }

  #column(name: string, bound?: number): ColumnBuilder {
    return this.columns.getOrInsertComputed(name, () => new ColumnBuilder(bound));
  }

  #claim(issuer: string, name: string): ColumnBuilder {
    return (
      this.#claims.get(issuer)?.get(name) ??
      this.#claims
        .getOrInsert(issuer, new Map())
        .getOrInsert(name, this.#column(claimDimension(issuer, name)))
    );
  }
}

function numberAt(text: string, start: number, end: number): number {
  let number = 0;
  for (let at = start; at < end; at++) number = number * 10 + text.charCodeAt(at) - 48;
  return number;
}
