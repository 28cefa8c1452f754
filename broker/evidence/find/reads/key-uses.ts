/** Searches the audit log for the key uses that name many ciphertexts. */

import type { Entry } from '../../../audit/entry/entry-format.ts';
import type { Filter } from '../../../audit/query/filter.ts';
import { allEntries, type LogQueries } from '../../../audit/query/queries.ts';

/** The operations that return a plaintext or a data key. */
export const DECRYPTIONS: readonly string[] = ['decrypt', 'decrypt-raw'];
export const SUCCEEDED: Filter = { decision: 'allow', reason: '' };

/** Each batch scans the log once, but each of its pages sends all its digests again. */
const BATCH_SIZE = 4000;

/** Yields the key uses that match `filterFor` of any batch of `digests`. Within a batch, the oldest come first. */
export async function* keyUsesOf(
  log: LogQueries,
  digests: Iterable<string>,
  filterFor: (batch: readonly string[]) => Filter,
): AsyncGenerator<Entry> {
  const all = [...digests];
  for (let at = 0; at < all.length; at += BATCH_SIZE) {
    yield* keyUses(log, filterFor(all.slice(at, at + BATCH_SIZE)));
  }
}

export async function* keyUses(log: LogQueries, filter: Filter): AsyncGenerator<Entry> {
  for await (const { entry } of allEntries(log, { ...filter, kind: 'key-use' }, { oldestFirst: true })) {
    yield entry;
  }
}

export function inputOf(entry: Entry): string {
  return entry.input?.sha256 ?? '';
}
