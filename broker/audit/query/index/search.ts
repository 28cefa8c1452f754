/** Runs queries over a log's index blocks, within the caller's scope and without blocking the event loop. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Entry } from '../../entry/entry-format.ts';
import { TILE_WIDTH } from '../../tlog/tile.ts';
import type { Dimension } from '../dimensions.ts';
import type { Filter } from '../filter.ts';
import {
  type Coverage,
  DEFAULT_LIMIT,
  type LeafRange,
  type LoggedEntry,
  type LogQueries,
  MAX_LIMIT,
  type Page,
  type PageRequest,
  type PartialCounts,
} from '../queries.ts';
import { BLOCK_ROWS, type Block, type Column, valuesAt } from './block.ts';
import { PARTITION_BLOCKS } from './block-store.ts';
import { BlockView } from './block-view.ts';
import { combinationsOf, GroupCounter } from './group-counter.ts';
import { SPANS } from './rollup-store.ts';
import { exactnessTest } from './rollups.ts';
import { allRowsOf, type Mask, rowsOf } from './rows.ts';
import type { EntrySource, SearchIndex } from './search-index.ts';
import { selectorOf, windowOf } from './selector.ts';

export interface SearchOptions {
  /** The scope of the caller's role. Entries outside it are neither returned nor counted. Defaults to the whole log. */
  readonly inScope?: ((entry: Pick<Entry, 'subject' | 'key'>) => boolean) | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Deadline as a `performance.now()` value. After it, the query returns a partial result and the remaining range. */
  readonly stopAt?: number | undefined;
}

interface SearchPageRequest extends PageRequest {
  /** A predicate that needs the full entry. Do not combine it with `withTotal`. */
  readonly isVisible?: ((entry: Entry) => boolean) | undefined;
  readonly maxBundles?: number | undefined;
  readonly maxBytes?: number | undefined;
}

/** The matching rows of a block or of a rollup's part, in ascending order. */
interface Selection {
  readonly view: BlockView;
  readonly mask: Mask;
  readonly rows: Uint16Array;
  /** The range that remains after the block or the whole rollup. */
  readonly rest: LeafRange | undefined;
  /** True if the rollup has further parts. No leaf range describes those, so a query cannot stop here. */
  readonly hasMoreParts?: boolean;
}

/** Half of a gateway frame, because the last entry or group may exceed this limit. */
const MAX_ANSWER_BYTES = 1024 * 1024;
/** Blocks to count after a page is full. The limit keeps latency independent of the log's size. */
const COUNTED_BLOCKS = 64;
const TURN_MS = 2;
const MAX_CACHE_ENTRIES = 16_384;

/** Methods reject with TlogError if entries cannot be read, or with the signal's reason. */
export class Search implements LogQueries {
  readonly #index: SearchIndex;
  readonly #source: EntrySource;
  readonly #options: SearchOptions;
  readonly #approvers = new Map<number, string | undefined>();
  /** Caches scope checks by subject and key, which recur in every block. */
  readonly #scopeVerdicts = new Map<string, Map<string | undefined, boolean>>();
  #scopeTests = 0;
  #turnEnds = performance.now() + TURN_MS;

  constructor(index: SearchIndex, source: EntrySource, options: SearchOptions = {}) {
    this.#index = index;
    this.#source = source;
    this.#options = options;
  }

  async page(filter: Filter, request: SearchPageRequest = {}): Promise<Page> {
    const {
      oldestFirst = false,
      withTotal = false,
      maxBytes = MAX_ANSWER_BYTES,
      maxBundles = Number.POSITIVE_INFINITY,
    } = request;
    const limit = Math.min(MAX_LIMIT, Math.max(1, request.limit ?? DEFAULT_LIMIT));
    const logSize = this.#source.size();
    const { from, before } = within(request, logSize);
    const entries: LoggedEntry[] = [];
    const bundles = new Set<number>();
    let [bytes, further, countedBlocks] = [0, 0, 0];
    /** The range starting at the first match that did not fit on the page. */
    let overflow: LeafRange | undefined;
    let unseen: LeafRange | undefined;
    for await (const { view, rows, rest } of this.#select(filter, { from, before }, oldestFirst)) {
      if (!oldestFirst) rows.reverse();
      let taken = 0;
      while (overflow === undefined && taken < rows.length) {
        const leaf = view.block.firstLeaf + rows[taken]!;
        bundles.add(Math.floor(leaf / TILE_WIDTH));
        if (entries.length === limit || bytes >= maxBytes || bundles.size > maxBundles) {
          overflow = oldestFirst ? { from: leaf, before } : { from, before: leaf + 1 };
          break;
        }
        const found = await view.entry(rows[taken++]!);
        // The index is not authoritative, so check the scope against the entry itself.
        if (found === undefined || this.#options.inScope?.(found.entry) === false) continue;
        if (request.isVisible?.(found.entry) === false) continue;
        entries.push(found);
        bytes += found.bytes.length;
      }
      further += rows.length - taken;
      const isFull = overflow !== undefined || entries.length === limit;
      if (this.#isPastDeadline || (isFull && (!withTotal || countedBlocks++ === COUNTED_BLOCKS))) {
        unseen = rest;
        break;
      }
    }
    const total = entries.length + further;
    return {
      entries,
      total,
      isTotalExact: unseen === undefined,
      rest: overflow ?? unseen,
      ...this.#coverage(logSize),
    };
  }

  count(filter: Filter, by: readonly Dimension[], range: LeafRange = {}): Promise<PartialCounts> {
    void this.#index.rollups?.update();
    return this.#count(filter, by, range, true);
  }

  async #count(
    filter: Filter,
    by: readonly Dimension[],
    range: LeafRange,
    fromRollups: boolean,
  ): Promise<PartialCounts> {
    const logSize = this.#source.size();
    const counter = new GroupCounter(MAX_ANSWER_BYTES);
    let uncounted: LeafRange | undefined;
    const selections = this.#select(filter, within(range, logSize), false, fromRollups ? by : undefined);
    for await (const { view, mask, rows, rest, hasMoreParts } of selections) {
      if (rows.length > 0) {
        const columns: Column[] = [];
        for (const dimension of by) columns.push(await view.column(dimension, mask));
        const counted = counter.add(view.block, columns, rows.reverse());
        if (counted < rows.length) {
          // A full response must end at a leaf index, which only a scan can find.
          if (view.block.sums) return await this.#count(filter, by, range, false);
          uncounted = { from: range.from, before: view.block.firstLeaf + rows[counted]! + 1 };
          break;
        }
      }
      if (this.#isPastDeadline && !hasMoreParts) {
        uncounted = rest;
        break;
      }
    }
    return { groups: counter.groups(), total: counter.total, rest: uncounted, ...this.#coverage(logSize) };
  }

  get #isPastDeadline(): boolean {
    return performance.now() >= (this.#options.stopAt ?? Number.POSITIVE_INFINITY);
  }

  #coverage(logSize: number): Coverage {
    return {
      logSize,
      prunedBefore: this.#source.prunedBefore(),
      scoped: this.#options.inScope !== undefined,
    };
  }

  /**
   * Yields every block that was scanned, even without matches, so that the caller can stop after any of them.
   * @param countBy if set, rollups take the place of their blocks; otherwise they only rule out blocks
   */
  async *#select(
    filter: Filter,
    { from, before }: { readonly from: number; readonly before: number },
    oldestFirst: boolean,
    countBy?: readonly Dimension[],
  ): AsyncGenerator<Selection> {
    const selector = selectorOf(filter);
    if (from >= before) return;
    const { since, until } = windowOf(filter);
    const { store, rollups } = this.#index;
    const isExact = exactnessTest(filter, countBy ?? []);
    const matchesIn = async (
      view: BlockView,
      mask: Mask,
      start: number,
      span: number,
    ): Promise<Selection> => {
      await selector.narrow(view, mask);
      this.#keepInScope(view, mask);
      const rest = oldestFirst
        ? { from: (start + span) * BLOCK_ROWS, before }
        : { from, before: start * BLOCK_ROWS };
      return { view, mask, rows: rowsOf(mask), rest: rest.from < rest.before ? rest : undefined };
    };
    const rollupAt = (number: number, maxSpan: number) => {
      const retained = this.#source.prunedBefore();
      // Counts go from newest to oldest. A rollup that only rules out blocks may reach beyond the remaining range.
      const [start, end] = countBy
        ? [Math.max(from, retained), Math.min(before, (number + 1) * BLOCK_ROWS)]
        : [retained, this.#source.size()];
      return isExact && rollups?.find(number, maxSpan, start, end, isExact);
    };
    const [first, last] = [blockOf(from), blockOf(before - 1)];
    let known: { readonly partition: number; readonly mayMatch: boolean } | undefined;
    /** For each block, the largest rollup still worth reading. 0 if a rollup has counted the block or ruled it out. */
    const maxSpans = new Uint16Array(last + 1).fill(SPANS.at(-1)!);
    /** While every block has matches, a page fills sooner without rollups. */
    let isSparse = false;
    for (let step = 0; step <= last - first; step++) {
      const number = oldestFirst ? first + step : last - step;
      if (maxSpans[number] === 0) continue;
      if (this.#index.isStored(this.#source, number)) {
        const { minTime, maxTime } = store.summary(number)!;
        if (maxTime < since || minTime >= until) continue;
        const partition = Math.floor(number / PARTITION_BLOCKS);
        if (known?.partition !== partition) {
          await this.#yieldIfDue();
          known = { partition, mayMatch: selector.mayMatch(store, partition) };
        }
        if (!known.mayMatch) continue;
      } else {
        // While this block is built, other blocks in its partition may be stored and add new terms.
        known = undefined;
      }
      await this.#yieldIfDue();
      const rollup = countBy || isSparse ? rollupAt(number, maxSpans[number]!) : undefined;
      if (rollup !== undefined) {
        maxSpans.fill(0, rollup.first, rollup.first + rollup.span);
        for (const part of rollup.parts) {
          const found = await matchesIn(this.#viewOf(part), allRowsOf(part), rollup.first, rollup.span);
          const { firstLeaf, lastLeaf } = part.sums;
          if (countBy) yield { ...found, hasMoreParts: part !== rollup.parts.at(-1) };
          else
            for (const row of found.rows) {
              const [start, end] = [blockOf(firstLeaf[row]!), blockOf(lastLeaf[row]!) + 1];
              maxSpans.fill(Math.min(end - start, rollup.span - 1), start, end);
            }
          await this.#yieldIfDue();
        }
        if (maxSpans[number] === 0) continue;
      }
      const view = await this.#view(number);
      const { firstLeaf } = view.block;
      const mask = new Uint8Array(BLOCK_ROWS).fill(1, Math.max(0, from - firstLeaf), before - firstLeaf);
      if (firstLeaf < this.#source.prunedBefore()) clearPruned(view, mask);
      const found = await matchesIn(view, mask, number, 1);
      isSparse ||= found.rows.length === 0;
      yield found;
    }
  }

  async #yieldIfDue(): Promise<void> {
    if (performance.now() >= this.#turnEnds) {
      await nextTurn();
      this.#turnEnds = performance.now() + TURN_MS;
    }
    this.#options.signal?.throwIfAborted();
  }

  async #view(number: number): Promise<BlockView> {
    return this.#viewOf(await this.#index.block(this.#source, number));
  }

  #viewOf(block: Block): BlockView {
    return new BlockView(block, this.#source, (vote) => this.#approverOf(vote));
  }

  #keepInScope(view: BlockView, mask: Mask): void {
    if (this.#options.inScope === undefined || !mask.includes(1)) return;
    const rows = rowsOf(mask);
    const ids = combinationsOf([view.stored('workload'), view.stored('key')], rows);
    const verdicts: number[] = [];
    for (let i = 0; i < rows.length; i++) {
      if (ids[i] === verdicts.length) verdicts.push(this.#isInScope(view, rows[i]!) ? 1 : 0);
      mask[rows[i]!] = verdicts[ids[i]!]!;
    }
  }

  #isInScope(view: BlockView, row: number): boolean {
    const subject = valuesAt(view.stored('workload'), row)[0]!;
    const key = valuesAt(view.stored('key'), row)[0] || undefined;
    const known = this.#scopeVerdicts.get(subject)?.get(key);
    if (known !== undefined) return known;
    if (++this.#scopeTests % MAX_CACHE_ENTRIES === 0) this.#scopeVerdicts.clear();
    const verdict = this.#options.inScope?.({ subject, key }) !== false;
    return this.#scopeVerdicts.getOrInsert(subject, new Map()).getOrInsert(key, verdict);
  }

  /** Also returns undefined for a vote outside the caller's scope. */
  async #approverOf(vote: number): Promise<string | undefined> {
    if (this.#approvers.has(vote)) return this.#approvers.get(vote);
    if (!Number.isInteger(vote) || vote < 0 || vote >= this.#source.size()) return undefined;
    await this.#yieldIfDue();
    const view = await this.#view(Math.floor(vote / BLOCK_ROWS));
    const row = vote % BLOCK_ROWS;
    const approver = this.#isInScope(view, row) ? valuesAt(view.stored('approver'), row)[0] : undefined;
    if (this.#approvers.size === MAX_CACHE_ENTRIES) this.#approvers.clear();
    this.#approvers.set(vote, approver);
    return approver;
  }
}

function blockOf(leaf: number): number {
  return Math.floor(leaf / BLOCK_ROWS);
}

function within({ from = 0, before }: LeafRange, logSize: number): { from: number; before: number } {
  return { from, before: Math.min(logSize, before ?? logSize) };
}

function clearPruned({ block }: BlockView, mask: Mask): void {
  const times = block.times();
  for (let row = 0; row < BLOCK_ROWS; row++) if (Number.isNaN(times[row])) mask[row] = 0;
}
