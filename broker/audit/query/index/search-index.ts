/** Manages a log's index blocks, and builds missing, partial or stale blocks from the entries on demand. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { EntryDraft } from '../../entry/entry.ts';
import { type Entry, parseEntry } from '../../entry/entry-format.ts';
import { TlogError } from '../../tlog/hash.ts';
import { MissingError } from '../../tlog/published.ts';
import { TILE_WIDTH } from '../../tlog/tile.ts';
import { BLOCK_ROWS, type Block, BlockBuilder } from './block.ts';
import type { BlockStore } from './block-store.ts';
import { Rollups } from './rollups.ts';

/** Reads entries from a running broker's log or from a copy. */
export interface EntrySource {
  size(): number;
  prunedBefore(): number;
  /** Returns the bundle's entries up to `size()`, with undefined in place of pruned ones. @throws TlogError */
  readBundle(index: number): Promise<readonly (Uint8Array | undefined)[]>;
}

export function entryAt(leaf: number, bytes: Uint8Array): Entry {
  const entry = parseEntry(bytes);
  if (entry.leaf !== leaf) throw new TlogError(`entry ${leaf} claims to be entry ${entry.leaf}`);
  return entry;
}

export class SearchIndex {
  readonly store: BlockStore;
  readonly rollups: Rollups | undefined;
  readonly #onWarning: (message: string, error: unknown) => void;
  /** Partial blocks by number. The writer and queries share each builder, and the first with the next entry adds it. */
  readonly #unfinished = new Map<number, BlockBuilder>();
  #isFailing = false;

  constructor(store: BlockStore, onWarning: (message: string, error: unknown) => void, hasRollups = true) {
    this.store = store;
    this.rollups = hasRollups ? new Rollups(store, onWarning) : undefined;
    this.#onWarning = onWarning;
  }

  /** Indexes durable entries as they are written, which avoids reading them back. */
  add(rows: readonly { readonly leaf: number; readonly time: string; readonly fields: EntryDraft }[]): void {
    for (const { leaf, time, fields } of rows) {
      const number = Math.floor(leaf / BLOCK_ROWS);
      if (leaf % BLOCK_ROWS === 0 && this.store.summary(number) === undefined) this.#builder(number, 0);
      const builder = this.#unfinished.get(number);
      if (builder?.nextLeaf !== leaf) continue;
      try {
        builder.add(fields, time);
      } catch (error) {
        // An indexing error must not fail pending appends. A later query rebuilds the block from the log.
        this.#unfinished.delete(number);
        this.#onWarning(`entry ${leaf} cannot be indexed: queries will read the entries instead`, error);
      }
      if (builder.isFull) this.#finish(number, builder);
    }
  }

  /** True if the block is stored and reflects the log's current pruning. */
  isStored(source: EntrySource, number: number): boolean {
    return this.store.summary(number)?.prunedRows === prunedRowsOf(source, number);
  }

  /** Returns the block, including all its entries that existed at the time of the call. @throws TlogError */
  async block(source: EntrySource, number: number): Promise<Block> {
    if (this.isStored(source, number)) return this.store.get(number)!;
    const builder = this.#builder(number, prunedRowsOf(source, number));
    await fill(builder, source);
    if (builder.isFull) this.#finish(number, builder);
    return builder;
  }

  /**
   * Replaces full blocks atomically, so queries can continue. Returns the leaf index to resume from, if any.
   * @throws TlogError or an SQLite error
   */
  async rebuild(
    source: EntrySource,
    from = 0,
    isOver: () => boolean = () => false,
  ): Promise<number | undefined> {
    for (let number = Math.floor(from / BLOCK_ROWS); (number + 1) * BLOCK_ROWS <= source.size(); number++) {
      const builder = new BlockBuilder(number * BLOCK_ROWS, prunedRowsOf(source, number));
      await fill(builder, source);
      this.store.put(builder);
      this.#unfinished.delete(number);
      if (isOver()) return builder.nextLeaf;
    }
    void this.rollups?.update();
    return undefined;
  }

  /** Rebuilds the blocks that still hold values from pruned entries. @throws TlogError */
  async purgePruned(source: EntrySource): Promise<void> {
    for (let number = 0; number * BLOCK_ROWS < source.prunedBefore(); number++)
      await this.block(source, number);
  }

  #builder(number: number, prunedRows: number): BlockBuilder {
    if (this.#unfinished.get(number)?.prunedRows !== prunedRows)
      this.#unfinished.set(number, new BlockBuilder(number * BLOCK_ROWS, prunedRows));
    return this.#unfinished.get(number)!;
  }

  #finish(number: number, builder: BlockBuilder): void {
    if (this.#unfinished.get(number) !== builder) return;
    this.#unfinished.delete(number);
    try {
      this.store.put(builder);
      this.#isFailing = false;
      void this.rollups?.update();
    } catch (error) {
      if (!this.#isFailing)
        this.#onWarning(
          'the index of the audit log cannot be written: queries will read the entries instead',
          error,
        );
      this.#isFailing = true;
    }
  }
}

function prunedRowsOf(source: EntrySource, number: number): number {
  return Math.max(0, Math.min(BLOCK_ROWS, source.prunedBefore() - number * BLOCK_ROWS));
}

async function fill(builder: BlockBuilder, source: EntrySource): Promise<void> {
  const end = Math.min(source.size(), builder.firstLeaf + BLOCK_ROWS);
  while (builder.nextLeaf < end) {
    const index = Math.floor(builder.nextLeaf / TILE_WIDTH);
    const bundle = await source.readBundle(index);
    for (let leaf = builder.nextLeaf; leaf < Math.min(end, (index + 1) * TILE_WIDTH); leaf++) {
      const bytes = bundle[leaf % TILE_WIDTH];
      if (bytes !== undefined) {
        const entry = entryAt(leaf, bytes);
        builder.add(entry, entry.time);
      } else if (leaf < source.prunedBefore()) builder.skip();
      else throw new MissingError(`entry ${leaf} is missing from its bundle`);
    }
    // Yield explicitly. Unpublished entries come from memory, so reading them does not yield to the event loop.
    if (builder.nextLeaf < end) await nextTurn();
  }
}
