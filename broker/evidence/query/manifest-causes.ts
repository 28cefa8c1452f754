/** Tells the runtime manifests of a broker's starts from those that it wrote while running. All have `operation: start`. */

import type { Entry } from '../../audit/entry/entry-format.ts';
import { conditionsOf, type Filter } from '../../audit/query/filter.ts';
import { allPages, type LogQueries } from '../../audit/query/queries.ts';

/** `update` has another cause than lastmile.yaml, such as a token. `unknown` follows a pruned part of the log. */
export type ManifestCause = 'first-start' | 'start' | 'start-after-crash' | 'reload' | 'update' | 'unknown';

export type ManifestCauses = ReadonlyMap<Entry, ManifestCause>;

const MANIFEST = 'software-generation';
const MANIFESTS_AND_OPENINGS: Filter = {
  anyOf: [{ kind: MANIFEST }, { kind: 'log', operation: 'log.open' }],
};

/** Takes each entry with the log that holds it. Makes no query unless one is a manifest. */
export async function manifestCauses(
  rows: readonly { readonly entry: Entry; readonly log: LogQueries }[],
): Promise<ManifestCauses> {
  const causes = new Map<Entry, ManifestCause>();
  const manifests = rows.filter(({ entry }) => entry.kind === MANIFEST);
  for (const [log, own] of Map.groupBy(manifests, (row) => row.log)) {
    const leaves = own.map(({ entry }) => entry.leaf);
    const byLeaf = await causesBetween(log, Math.min(...leaves), Math.max(...leaves));
    for (const { entry } of own) causes.set(entry, byLeaf.get(entry.leaf) ?? 'unknown');
  }
  return causes;
}

/** For an answer to a question about starts, whose number of entries is not the number of starts. */
export function startsHint(filter: Filter): string {
  const asksForStarts = conditionsOf(filter).some(
    ({ dimension, values }) => dimension === 'operation' && values.includes('start'),
  );
  if (!asksForStarts) return '';
  return '--operation start also matches reloads; --operation log.open has one entry for each start\n';
}

async function causesBetween(log: LogQueries, first: number, last: number) {
  const causes = new Map<number, ManifestCause>();
  let later: Entry | undefined;
  for await (const { entries, prunedBefore } of allPages(log, MANIFESTS_AND_OPENINGS, { before: last + 1 })) {
    for (const { entry } of entries) {
      if (later?.kind === MANIFEST) causes.set(later.leaf, causeOf(later, entry, prunedBefore));
      if (entry.leaf < first) return causes;
      later = entry;
    }
  }
  return causes;
}

/** Each start writes `log.open` before its manifest. Retention keeps only the manifest. */
function causeOf(manifest: Entry, previous: Entry, prunedBefore: number): ManifestCause {
  if (previous.kind !== MANIFEST) return startAfter(previous.detail?.['previous']);
  if (previous.leaf + 1 < prunedBefore) return 'unknown';
  return manifest.detail?.['configuration'] === previous.detail?.['configuration'] ? 'update' : 'reload';
}

/** @param ending how the previous run ended, according to `log.open` */
function startAfter(ending: unknown): ManifestCause {
  if (ending === 'none') return 'first-start';
  return ending === 'crashed' ? 'start-after-crash' : 'start';
}
