/** Runs one query over several logs. Merges by time, because leaf indexes are not comparable across logs. */

import {
  type Coverage,
  countAll,
  DEFAULT_LIMIT,
  firstEntries,
  type LeafRange,
  type LogQueries,
  type PageRequest,
} from './queries.ts';
import type { RestrictionCheck } from './restrictions.ts';

export interface NamedLog {
  /** Empty for a single broker, until `withOrigin` asks it. */
  readonly origin: string;
  readonly log: LogQueries;
  /** Set for a running broker. */
  readonly checkRestrictions?: RestrictionCheck;
  /** Set for a copy. */
  readonly directory?: string | undefined;
  /** True for a copy from a backup, whose broker may have written later entries. */
  readonly isBackup?: boolean;
  /** Describes the entries that a copy has not published. */
  readonly omitted?: readonly string[] | undefined;
  /** For a copy: returns the base64 root of its first `size` entries, or undefined if it does not verify. */
  readonly verifiedRootAt?: (size: number) => Promise<string | undefined>;
  /** The control address, if the client profile lists the broker. */
  readonly address?: string;
  /** On the first log of a cluster: one message for each broker that was not read. */
  readonly unread?: readonly string[];
}

/** @param fallback names the log of a broker that reports no origin */
export async function withOrigin<Log extends NamedLog>(one: Log, fallback = 'the first'): Promise<Log> {
  if (one.origin !== '') return one;
  const { origin } = await one.log.page({}, { before: 0, limit: 1 });
  return { ...one, origin: origin || fallback };
}

export type Interceptor = <T extends Coverage>(origin: string, query: () => Promise<T>) => Promise<T>;

/** Runs every query of the log through `run`. */
export function intercepted<Log extends NamedLog>(one: Log, run: Interceptor): Log {
  const log: LogQueries = {
    origin: one.log.origin,
    page: (...query) => run(one.origin, () => one.log.page(...query)),
    count: (...query) => run(one.origin, () => one.log.count(...query)),
  };
  return { ...one, log };
}

export function areMerged(logs: readonly NamedLog[]): boolean {
  return logs.length > 1 || logs[0]?.address !== undefined;
}

export function unqueriedOrigins(
  asked: readonly string[],
  answers: readonly Pick<Coverage, 'otherOrigins'>[],
): readonly string[] {
  return [...new Set(answers.flatMap(({ otherOrigins = [] }) => otherOrigins)).difference(new Set(asked))];
}

export function totalOf(answers: readonly { readonly total: number }[]): number {
  return answers.reduce((sum, { total }) => sum + total, 0);
}

/** Combines what several brokers report about former members. */
export function formerMembersIn(
  answers: readonly Pick<Coverage, 'formerMembers'>[],
): Pick<Coverage, 'formerMembers'> {
  const all = answers.flatMap(({ formerMembers = [] }) => formerMembers);
  if (all.length === 0) return {};
  return { formerMembers: [...new Map(all.map((member) => [member.origin, member])).values()] };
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

/** The remaining range of each log, by origin. A log without one is exhausted. */
export interface MergedRange extends LeafRange {
  readonly each?: Readonly<Record<string, LeafRange>> | undefined;
}

/** An entry from `mergedLog` names the log that its leaf index refers to. */
export const originOf = (item: object): string | undefined => (item as { origin?: string }).origin;

/** Returns the logs behind a `mergedLog`, or else the log itself with an empty origin. */
export function logsOf(log: LogQueries): readonly NamedLog[] {
  return (log as { logs?: readonly NamedLog[] }).logs ?? [{ origin: '', log }];
}

/** Presents several logs as one, ordered by time. A leaf range applies to each, and a group's leaf indexes mean nothing. */
export function mergedLog(logs: readonly NamedLog[]): LogQueries & { readonly logs: readonly NamedLog[] } {
  const coverageOf = (answers: readonly Coverage[]): Coverage => ({
    logSize: answers.reduce((sum, { logSize }) => sum + logSize, 0),
    prunedBefore: Math.max(0, ...answers.map(({ prunedBefore }) => prunedBefore)),
    scoped: answers.some(({ scoped }) => scoped),
    ...formerMembersIn(answers),
  });
  return {
    logs,
    async count(filter, by, range) {
      const each = await Promise.all(logs.map(({ log }) => countAll(log, filter, by, range)));
      // `countAll` adds up equal groups.
      return {
        ...coverageOf(each),
        groups: each.flatMap(({ groups }) => groups),
        total: totalOf(each),
        rest: undefined,
      };
    },
    async page(filter, { each, ...request }: PageRequest & MergedRange = {}) {
      const { limit = DEFAULT_LIMIT, oldestFirst = false } = request;
      const ranges = logs.map(({ origin }) => (each ? (each[origin] ?? { before: 0 }) : request));
      const pages = await Promise.all(
        logs.map(({ log }, i) => firstEntries(log, filter, { ...request, ...ranges[i] })),
      );
      const sources = pages.map(({ entries }, i) =>
        entries.map((one) => ({ ...one, entry: { ...one.entry, origin: logs[i]!.origin } })),
      );
      const entries: (typeof sources)[number] = [];
      for await (const one of mergeByTime(sources, oldestFirst)) entries.push(one);
      const later = entries.splice(limit);
      const remaining = logs.flatMap(({ origin }, i) => {
        const { from, before = pages[i]!.logSize } = ranges[i]!;
        const next = later.find(({ entry }) => entry.origin === origin)?.leafIndex;
        const range =
          next === undefined
            ? pages[i]!.rest
            : oldestFirst
              ? { from: next, before }
              : { from, before: next + 1 };
        return range ? [[origin, range] as const] : [];
      });
      const rest: MergedRange | undefined =
        remaining.length > 0 ? { each: Object.fromEntries(remaining) } : undefined;
      const isTotalExact = pages.every((page) => page.isTotalExact);
      return { ...coverageOf(pages), entries, total: totalOf(pages), isTotalExact, rest };
    },
  };
}
