/** Runs one query over several logs. Merges by time, because leaf indexes are not comparable across logs. */

import type { Dimension } from './dimensions.ts';
import type { Filter } from './filter.ts';
import { addTo, type Counts, type Coverage, countAll, type Group, type LogQueries } from './queries.ts';

export interface NamedLog {
  readonly origin: string;
  readonly log: LogQueries;
  /** True for a copy from a backup, whose broker may have written later entries. */
  readonly isBackup?: boolean;
}

export function unqueriedOrigins(asked: readonly string[], answers: readonly Coverage[]): readonly string[] {
  return [...new Set(answers.flatMap(({ otherOrigins = [] }) => otherOrigins)).difference(new Set(asked))];
}

/** Merges the sources by time. Each source keeps its own order, even if its clock was set back. */
export async function* mergeByTime<T extends { readonly entry: { readonly time: string } }>(
  sources: readonly (AsyncIterable<T> | Iterable<T>)[],
  oldestFirst: boolean,
): AsyncGenerator<T> {
  const heads: { readonly rest: AsyncIterator<T> | Iterator<T>; item: T }[] = [];
  for (const source of sources) {
    const rest = Symbol.asyncIterator in source ? source[Symbol.asyncIterator]() : source[Symbol.iterator]();
    const first = await rest.next();
    if (first.done !== true) heads.push({ rest, item: first.value });
  }
  const isBefore = (one: string, other: string): boolean => (oldestFirst ? one < other : one > other);
  while (heads.length > 0) {
    const head = heads.reduce((best, one) =>
      isBefore(one.item.entry.time, best.item.entry.time) ? one : best,
    );
    yield head.item;
    const next = await head.rest.next();
    if (next.done === true) heads.splice(heads.indexOf(head), 1);
    else head.item = next.value;
  }
}

/** Returns the combined counts, largest group first, and each log's own result. */
export async function countAcrossLogs(
  logs: readonly NamedLog[],
  filter: Filter,
  by: readonly Dimension[],
): Promise<{
  readonly groups: readonly Omit<Group, 'firstLeaf' | 'lastLeaf'>[];
  readonly each: readonly Counts[];
}> {
  const each = await Promise.all(logs.map(({ log }) => countAll(log, filter, by)));
  const sums = new Map<string, Group>();
  for (const group of each.flatMap(({ groups }) => groups)) {
    const id = JSON.stringify(group.values);
    const known = sums.get(id);
    if (known === undefined) sums.set(id, { ...group });
    else addTo(known, group);
  }
  const groups = [...sums.values()].map(({ values, count, firstAt, lastAt }) => ({
    values,
    count,
    firstAt,
    lastAt,
  }));
  return { groups: groups.sort((one, other) => other.count - one.count), each };
}
