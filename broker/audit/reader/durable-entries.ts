/** The durable entries of a running log, published or not: by entry bundle, and in their order from a leaf index on. */

import { type Entry, parseEntry } from '../entry/entry-format.ts';
import type { Publisher } from '../publish/publisher.ts';
import type { Filter } from '../query/filter.ts';
import type { EntrySource } from '../query/index/search-index.ts';
import type { LoggedEntry } from '../query/questions.ts';
import { keptOf } from '../tlog/pruned.ts';
import { PrunedError } from '../tlog/published.ts';
import { TILE_WIDTH } from '../tlog/tile.ts';

export interface EntryFilter extends Filter {
  /** 1 to 1000; 50 when left out. */
  readonly limit?: number | undefined;
  /** Only entries before this leaf index. */
  readonly before?: number | undefined;
  /** What the asker may see: others are passed over as if they were not there. */
  readonly isVisible?: ((entry: Entry) => boolean) | undefined;
}

export interface EntryPage {
  readonly entries: readonly LoggedEntry[];
  /** `before` of the page after this one; undefined when the log was looked through to its beginning. */
  readonly continueBefore: number | undefined;
}

export function durableEntries(publisher: Publisher): EntrySource {
  return {
    size: () => publisher.durableSize,
    prunedBefore: () => publisher.prunedBefore,
    async readBundle(index) {
      const kept = keptOf(publisher.pruned.current, index);
      if (kept !== undefined) return kept;
      const first = index * TILE_WIDTH;
      if (first + TILE_WIDTH <= publisher.treeSize) return await publisher.readEntries(index);
      // Both parts are taken in one turn of the event loop: publishing moves entries from one to the other.
      const unpublished = publisher.unpublishedEntries(first, first + TILE_WIDTH);
      const published = await publisher.readEntries(index);
      return [...published, ...unpublished];
    },
  };
}

/** Durable entries from a leaf index on, oldest first, up to those that were durable when it was called. */
export async function* readEntriesFrom(
  publisher: Publisher,
  fromLeaf: number,
  onGap?: (end: number) => void,
): AsyncGenerator<LoggedEntry> {
  const tail = {
    firstLeaf: Math.max(fromLeaf, publisher.treeSize),
    entries: publisher.unpublishedEntries(fromLeaf),
  };
  for (let leaf = fromLeaf; leaf < tail.firstLeaf; ) {
    const bundle = Math.floor(leaf / TILE_WIDTH);
    const entries = await publisher.readEntries(bundle).catch((error: unknown) => {
      if (onGap === undefined || !(error instanceof PrunedError)) throw error;
      onGap((bundle + 1) * TILE_WIDTH);
      return keptOf(publisher.pruned.current, bundle)!;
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
