/** The blocks of a log. One that is missing, unfinished or out of date is made from the entries when it is needed. */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { EntryDraft } from '../../entry/entry.ts';
import { type Entry, parseEntry } from '../../entry/entry-format.ts';
import { TlogError } from '../../tlog/hash.ts';
import { MissingError } from '../../tlog/published.ts';
import { TILE_WIDTH } from '../../tlog/tile.ts';
import { BLOCK_ROWS, type Block, BlockBuilder } from './block.ts';
import type { BlockStore } from './block-store.ts';

/** The entries of a log, of a running broker or of a copy. */
export interface EntrySource {
  size(): number;
  /** Leaf index before which entries may be gone. */
  prunedBefore(): number;
  /** By position in that entry bundle, up to `size()`; undefined where one was pruned. @throws TlogError */
  readBundle(index: number): Promise<readonly (Uint8Array | undefined)[]>;
}

/** @throws TlogError */
export function entryAt(leaf: number, bytes: Uint8Array): Entry {
  const entry = parseEntry(bytes);
  if (entry.leaf !== leaf) throw new TlogError(`entry ${leaf} says that it is entry ${entry.leaf}`);
  return entry;
}

export class SearchIndex {
  readonly store: BlockStore;
  readonly #onWarning: (message: string, error: unknown) => void;
  /** By number. The writer and any number of questions fill one together: whoever has its next entry adds it. */
  readonly #unfinished = new Map<number, BlockBuilder>();
  #isFailing = false;

  constructor(store: BlockStore, onWarning: (message: string, error: unknown) => void) {
    this.store = store;
    this.#onWarning = onWarning;
  }

  /** Takes durable entries as they are written, so that they need not be read back. */
  add(rows: readonly { readonly leaf: number; readonly time: string; readonly fields: EntryDraft }[]): void {
    for (const { leaf, time, fields } of rows) {
      const number = Math.floor(leaf / BLOCK_ROWS);
      if (leaf % BLOCK_ROWS === 0 && this.store.summary(number) === undefined) this.#builder(number, 0);
      const builder = this.#unfinished.get(number);
      if (builder?.nextLeaf !== leaf) continue;
      try {
        builder.add(fields, time);
      } catch (error) {
        // Those who wait for their entries must not hear of it. The block is made from the log when it is asked for.
        this.#unfinished.delete(number);
        this.#onWarning(`entry ${leaf} cannot be indexed: questions read the entries instead`, error);
      }
      if (builder.isFull) this.#finish(number, builder);
    }
  }

  /** Whether the store has that block as the log has it now. */
  isStored(source: EntrySource, number: number): boolean {
    return this.store.summary(number)?.prunedRows === prunedRowsOf(source, number);
  }

  /** With every entry of it that the log had at the call. @throws TlogError */
  async block(source: EntrySource, number: number): Promise<Block> {
    if (this.isStored(source, number)) return this.store.get(number)!;
    const builder = this.#builder(number, prunedRowsOf(source, number));
    await fill(builder, source);
    if (builder.isFull) this.#finish(number, builder);
    return builder;
  }

  /**
   * Makes full blocks anew from the entries, from leaf index `from` on and until `isOver`. Each
   * replaces the old one at once, so questions go on meanwhile.
   *
   * @returns the leaf index to go on from; undefined at the end of the log
   * @throws TlogError; what SQLite throws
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
    return undefined;
  }

  /** Makes the blocks anew that still have values of pruned entries. @throws TlogError */
  async forgetPruned(source: EntrySource): Promise<void> {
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
    } catch (error) {
      if (!this.#isFailing)
        this.#onWarning(
          'the index of the audit log cannot be written: questions read the entries instead',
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
    // Entries that are not published yet come from memory, without a turn for anybody else.
    if (builder.nextLeaf < end) await nextTurn();
  }
}
