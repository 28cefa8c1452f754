/** Builds rollups from stored blocks in the background, and decides which of them answer a query exactly. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Dimension } from '../dimensions.ts';
import { conditionsOf, type Filter } from '../filter.ts';
import { BLOCK_ROWS, type Block } from './block.ts';
import type { BlockStore } from './block-store.ts';
import { GroupCounter, type Sum } from './group-counter.ts';
import { encodePart, FAN_OUT, ROLLUP_FIELDS, type RollupPart, SPANS } from './rollup-store.ts';
import { allRowsOf, isPeriod, PERIODS, periodColumn, rowsOf } from './rows.ts';

/** These limit memory and disk use when callers have many identities or request many key names. */
const MAX_ROWS = 8 * BLOCK_ROWS;
const MAX_BYTES = 8 * 1024 * 1024;
const MIN_ENTRIES_PER_ROW = 4;

type TimeTest = (times: Pick<Block, 'minTime' | 'maxTime'>) => boolean;

interface Rollup {
  readonly first: number;
  readonly span: number;
  readonly parts: readonly RollupPart[];
}

/** Returns a test that the query treats all entries of each rollup row alike, or undefined if it needs other fields. */
export function exactnessTest(filter: Filter, by: readonly Dimension[]): TimeTest | undefined {
  const filters = [filter];
  for (const { allOf = [], anyOf = [], not } of filters)
    filters.push(...allOf, ...anyOf, ...(not ? [not] : []));
  const names = [...by, ...filters.flatMap(conditionsOf).map(({ dimension }) => dimension)];
  if (!names.every((name) => isPeriod(name) || ROLLUP_FIELDS.some((field) => field === name)))
    return undefined;
  const edges = filters.flatMap(({ since, until }) => [since ?? [], until ?? []].flat()).map(Date.parse);
  const hourOf = (time: number): number => Math.floor(time / PERIODS.hour.ms);
  return ({ minTime, maxTime }) =>
    !edges.some((edge) => minTime < edge && edge <= maxTime) &&
    (!names.includes('hour') || hourOf(minTime) === hourOf(maxTime));
}

/** A missing rollup only slows a query, which then reads smaller rollups or blocks. No rollup covers a pruned entry. */
export class Rollups {
  readonly #store: BlockStore;
  readonly #onWarning: (message: string, error: unknown) => void;
  #running: Promise<void> | undefined;
  #isFailing = false;

  constructor(store: BlockStore, onWarning: (message: string, error: unknown) => void) {
    this.#store = store;
    this.#onWarning = onWarning;
  }

  /** Returns the largest exact rollup that contains block `number` and lies within the leaf range. */
  find(number: number, maxSpan: number, from: number, before: number, isExact: TimeTest): Rollup | undefined {
    const { rollups } = this.#store;
    for (const span of SPANS.toReversed()) {
      const first = number - (number % span);
      if (span > maxSpan || first * BLOCK_ROWS < from || (first + span) * BLOCK_ROWS > before) continue;
      const summary = rollups.summary(span, first);
      if (summary?.bytes && isExact(summary)) return { first, span, parts: rollups.get(span, first) };
    }
    return undefined;
  }

  /** Builds the missing rollups, one block per turn of the event loop. Never rejects, and ends if the index closes. */
  update(): Promise<void> {
    if (this.#store.pendingRuns.size > 0) this.#running ??= this.#buildPending();
    return this.#running ?? Promise.resolve();
  }

  async #buildPending(): Promise<void> {
    const { pendingRuns, rollups } = this.#store;
    for (const number of pendingRuns) {
      await nextTurn();
      pendingRuns.delete(number);
      try {
        for (const span of SPANS) {
          const first = number - (number % span);
          if (this.#has(span, first)) continue;
          if (!childrenOf(span, first).every((child) => this.#has(span / FAN_OUT, child))) break;
          await this.#build(span, first);
        }
      } catch (error) {
        pendingRuns.add(number);
        if (rollups.isOpen && !this.#isFailing)
          this.#onWarning('the rollups of the audit index cannot be written: counts will be slower', error);
        this.#isFailing = true;
        break;
      }
    }
    this.#running = undefined;
  }

  #has(span: number, first: number): boolean {
    if (span === 1) return this.#store.summary(first)?.prunedRows === 0;
    return this.#store.rollups.summary(span, first) !== undefined;
  }

  async #build(span: number, first: number): Promise<void> {
    const { replacements } = this.#store;
    const sums = await this.#summarize(span, first);
    const parts = [];
    for (let at = 0; at < sums.length; at += BLOCK_ROWS) {
      parts.push(encodePart(sums.slice(at, at + BLOCK_ROWS)));
      await nextTurn();
    }
    // Pruning or `audit reindex` may have replaced a block that was already read.
    if (replacements === this.#store.replacements) this.#store.rollups.put(span, first, parts);
    else this.#store.pendingRuns.add(first);
    this.#isFailing = false;
  }

  /** Returns no rows if the run cannot be summarized. */
  async #summarize(span: number, first: number): Promise<readonly Sum[]> {
    const counter = new GroupCounter(MAX_BYTES);
    const maxRows = Math.min(MAX_ROWS, (span * BLOCK_ROWS) / MIN_ENTRIES_PER_ROW);
    for (const block of this.#sources(span, first)) {
      const columns = ROLLUP_FIELDS.map((name) => block.column(name));
      // A forged entry in a copy can have several values in a field, and would be counted once for each.
      if (block.prunedRows > 0 || columns.some(({ parents }) => parents.some(Boolean))) return [];
      const mask = allRowsOf(block);
      const rows = rowsOf(mask);
      const counted = counter.add(block, [periodColumn(block, 'day', mask), ...columns], rows);
      if (counted < rows.length || counter.sums.length > maxRows) return [];
      await nextTurn();
    }
    return counter.sums;
  }

  *#sources(span: number, first: number): Generator<Block> {
    const stored = span === 1 ? [this.#store.get(first)!] : this.#store.rollups.get(span, first);
    if (stored.length > 0) yield* stored;
    else for (const child of childrenOf(span, first)) yield* this.#sources(span / FAN_OUT, child);
  }
}

function childrenOf(span: number, first: number): number[] {
  return Array.from({ length: FAN_OUT }, (_, i) => first + (i * span) / FAN_OUT);
}
