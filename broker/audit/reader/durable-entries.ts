/** Reads a running log's durable entries, published or not, by entry bundle or sequentially. */

import { type Entry, parseEntry } from '../entry/entry-format.ts';
import type { Publisher } from '../publish/publisher.ts';
import type { Filter } from '../query/filter.ts';
import type { EntrySource } from '../query/index/search-index.ts';
import type { LoggedEntry } from '../query/queries.ts';
import { retainedEntriesOf } from '../tlog/pruned.ts';
import { PrunedError } from '../tlog/published.ts';
import { TILE_WIDTH } from '../tlog/tile.ts';

export interface EntryFilter extends Filter {
  /** 1 to 1000. Defaults to 50. */
  readonly limit?: number | undefined;
  readonly from?: number | undefined;
  readonly before?: number | undefined;
  readonly isVisible?: ((entry: Entry) => boolean) | undefined;
}

export interface EntryPage {
  readonly entries: readonly LoggedEntry[];
  /** The `before` value for the next page, or undefined if the search reached the start of the log. */
  readonly continueBefore: number | undefined;
}

export function durableEntries(publisher: Publisher): EntrySource {
  return {
    size: () => publisher.durableSize,
    prunedBefore: () => publisher.prunedBefore,
    async readBundle(index) {
      const kept = retainedEntriesOf(publisher.pruned.current, index);
      if (kept !== undefined) return kept;
      const first = index * TILE_WIDTH;
      if (first + TILE_WIDTH <= publisher.treeSize) return await publisher.readEntries(index);
      // Read both parts in the same event loop turn, because publishing moves entries from one to the other.
      const unpublished = publisher.unpublishedEntries(first, first + TILE_WIDTH);
      const published = await publisher.readEntries(index);
      return [...published, ...unpublished];
    },
  };
}

/** Yields entries from `fromLeaf`, oldest first, up to the last one that was durable when reading started. */
export async function* readEntriesFrom(
  publisher: Publisher,
  fromLeaf: number,
  onGap?: (end: number) => void,
): AsyncGenerator<LoggedEntry> {
  const tail = {
    firstLeaf: Math.max(fromLeaf, publisher.treeSize),
    entries: publisher.unpublishedEntries(fromLeaf),
  };
  for (let leaf = fromLeaf; leaf < tail.firstLeaf;) {
    const bundle = Math.floor(leaf / TILE_WIDTH);
    const entries = await publisher.readEntries(bundle).catch((error: unknown) => {
      if (onGap === undefined || !(error instanceof PrunedError)) throw error;
      onGap((bundle + 1) * TILE_WIDTH);
      return retainedEntriesOf(publisher.pruned.current, bundle)!;
    });
    for (; leaf < Math.min(tail.firstLeaf, bundle * TILE_WIDTH + entries.length); leaf++) {
      const bytes = entries[leaf % TILE_WIDTH];
      if (bytes !== undefined) yield { leafIndex: leaf, bytes, entry: parseEntry(bytes) };
    }
    if (leaf < tail.firstLeaf && leaf < (bundle + 1) * TILE_WIDTH)
      throw new Error(`entry ${leaf} is missing from its bundle`);
  }
  for (const [i, bytes] of tail.entries.entries())
    yield { leafIndex: tail.firstLeaf + i, bytes, entry: parseEntry(bytes) };
}
