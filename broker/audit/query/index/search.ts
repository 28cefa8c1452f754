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
import { BLOCK_ROWS, type Column, valuesAt } from './block.ts';
import { PARTITION_BLOCKS } from './block-store.ts';
import { BlockView, type Mask, rowsOf } from './block-view.ts';
import { combinationsOf, GroupCounter } from './group-counter.ts';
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

/** The matching rows of one block in ascending order, and the range that remains after the block. */
interface Selection {
  readonly view: BlockView;
  readonly mask: Mask;
  readonly rows: Uint16Array;
  readonly rest: LeafRange | undefined;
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

  async count(filter: Filter, by: readonly Dimension[], range: LeafRange = {}): Promise<PartialCounts> {
    const logSize = this.#source.size();
    const counter = new GroupCounter(MAX_ANSWER_BYTES);
    let total = 0;
    let uncounted: LeafRange | undefined;
    for await (const { view, mask, rows, rest } of this.#select(filter, within(range, logSize), false)) {
      if (rows.length > 0) {
        const columns: Column[] = [];
        for (const dimension of by) columns.push(await view.column(dimension, mask));
        const counted = counter.add(view.block, columns, rows.reverse());
        total += counted;
        if (counted < rows.length) {
          uncounted = { from: range.from, before: view.block.firstLeaf + rows[counted]! + 1 };
          break;
        }
      }
      if (this.#isPastDeadline) {
        uncounted = rest;
        break;
      }
    }
    return { groups: counter.groups(), total, rest: uncounted, ...this.#coverage(logSize) };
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

  /** Yields every block that was scanned, even without matches, so that the caller can stop after any of them. */
  async *#select(
    filter: Filter,
    { from, before }: { readonly from: number; readonly before: number },
    oldestFirst: boolean,
  ): AsyncGenerator<Selection> {
    const selector = selectorOf(filter);
    if (from >= before) return;
    const { since, until } = windowOf(filter);
    const { store } = this.#index;
    const [first, last] = [Math.floor(from / BLOCK_ROWS), Math.floor((before - 1) / BLOCK_ROWS)];
    let known: { readonly partition: number; readonly mayMatch: boolean } | undefined;
    for (let step = 0; step <= last - first; step++) {
      const number = oldestFirst ? first + step : last - step;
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
      const view = await this.#view(number);
      const { firstLeaf } = view.block;
      const mask = new Uint8Array(BLOCK_ROWS).fill(1, Math.max(0, from - firstLeaf), before - firstLeaf);
      if (firstLeaf < this.#source.prunedBefore()) clearPruned(view, mask);
      await selector.narrow(view, mask);
      this.#keepInScope(view, mask);
      const rest = oldestFirst ? { from: firstLeaf + BLOCK_ROWS, before } : { from, before: firstLeaf };
      yield { view, mask, rows: rowsOf(mask), rest: rest.from < rest.before ? rest : undefined };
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
    const block = await this.#index.block(this.#source, number);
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

function within({ from = 0, before }: LeafRange, logSize: number): { from: number; before: number } {
  return { from, before: Math.min(logSize, before ?? logSize) };
}

function clearPruned({ block }: BlockView, mask: Mask): void {
  const times = block.times();
  for (let row = 0; row < BLOCK_ROWS; row++) if (Number.isNaN(times[row])) mask[row] = 0;
}
