/** Compares the requests that counts apply to. Where patterns are too intricate, it assumes that a request is uncovered. */

import { type Pattern, patternCovers, patternsOverlap } from '../rule/pattern.ts';
import { PatternSearch } from '../rule/pattern-search.ts';
import { type Filter, findInAll } from '../rule/postings.ts';
import type { Count, Requests } from './counts.ts';

type Side = 'workloads' | 'keys';

const SIDES: readonly Side[] = ['workloads', 'keys'];
const EVERYTHING: readonly Pattern[] = [{ text: '**', segments: ['**'], exact: false }];

/** True if `a` and `b` have a request in common that none of `others` has. */
export function shareUncovered(a: Requests, b: Requests, others: readonly Requests[]): boolean {
  const operations = commonOperations(a, b).map((operation) =>
    maskOf(others, (other) => other.operations.length === 0 || other.operations.includes(operation)),
  );
  // A mask has a bit for each of `others` that covers one side of some common requests.
  let masks = new Set(operations);
  for (const side of SIDES) {
    if (masks.size === 0) return false;
    const ofSide = [...sideMasks(a, b, others, side)];
    masks = new Set([...masks].flatMap((mask) => ofSide.map((other) => mask & other)));
  }
  return masks.has(0n);
}

export function isCovered(requests: Requests, by: readonly Requests[]): boolean {
  return !shareUncovered(requests, requests, by);
}

/** True if no request under `a` is charged to the same subject as one under `b`. */
export function countApart(a: Count, b: Requests): boolean {
  const { by = '' } = a;
  if (by.includes('workload') && sideMasks(a, b, [], 'workloads').size === 0) return true;
  return by.includes('key') && sideMasks(a, b, [], 'keys').size === 0;
}

/** Returns the requests that the count would apply to if only its subjects mattered. A guard's subject is the key. */
export function bySubject(count: Count): Requests {
  if (count.kind === 'guard' || count.by === 'key' || count.by === 'subject') {
    return { ...count, workloads: [] };
  }
  return count.by === 'workload' ? { ...count, keys: [] } : count;
}

/** Returns a search for the counts whose `bySubject` may overlap some requests. It builds its index on first use. */
export function searchAmong<T extends Count>(counts: readonly T[]): (requests: Requests) => readonly T[] {
  const searches = new Map<Side, PatternSearch>();
  function* filtersOf(requests: Requests): Generator<Filter> {
    for (const side of SIDES) {
      const search = searches.getOrInsertComputed(
        side,
        () => new PatternSearch(counts.map((count) => patternsOf(bySubject(count), side))),
      );
      const filter = search.filter(patternsOf(requests, side), Number.POSITIVE_INFINITY);
      if (filter !== undefined) yield filter;
    }
  }
  return (requests) => {
    const found: T[] = [];
    findInAll(filtersOf(requests), counts.length, (i) => {
      found.push(...counts.slice(i, i + 1));
      return false;
    });
    return found;
  };
}

function patternsOf(requests: Requests, side: Side): readonly Pattern[] {
  return requests[side].length === 0 ? EVERYTHING : requests[side];
}

function commonOperations({ operations: a }: Requests, { operations: b }: Requests): readonly string[] {
  return a.length === 0 ? [''] : a.filter((operation) => b.includes(operation));
}

function sideMasks(a: Requests, b: Requests, others: readonly Requests[], side: Side): Set<bigint> {
  const masks = new Set<bigint>();
  for (const one of patternsOf(a, side)) {
    for (const two of patternsOf(b, side)) {
      if (!patternsOverlap(one, two)) continue;
      const covers = (wide: Pattern): boolean => patternCovers(wide, one) || patternCovers(wide, two);
      masks.add(maskOf(others, (other) => patternsOf(other, side).some(covers)));
    }
  }
  return masks;
}

function maskOf(others: readonly Requests[], test: (other: Requests) => boolean): bigint {
  return others.reduce((mask, other, i) => (test(other) ? mask | (1n << BigInt(i)) : mask), 0n);
}
