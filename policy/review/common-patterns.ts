/** Intersects two SPIFFE ID patterns, such as a person's name and the member of a role. */

import { type Pattern, patternCovers } from '../rule/pattern.ts';

type Segments = readonly string[];

/** Patterns with several `**` can meet in very many ways. */
const MAX_WAYS = 16;

/** Returns patterns that match only IDs that both `a` and `b` match. They match all such IDs, up to `MAX_WAYS`. */
export function commonPatterns(a: Pattern, b: Pattern): Pattern[] {
  if (patternCovers(b, a)) return [a];
  if (patternCovers(a, b)) return [b];
  const known = new Map<string, Segments[]>();
  const from = (i: number, j: number): Segments[] =>
    known.getOrInsertComputed(`${i} ${j}`, () => {
      const ways = waysFrom(a.segments[i], b.segments[j], (left, right) => from(i + left, j + right));
      return [...new Map(ways.map((way) => [way.join('/'), way])).values()].slice(0, MAX_WAYS);
    });
  return from(0, 0).map((segments) => ({
    text: `spiffe://${segments.join('/')}`,
    segments,
    exact: !segments.some((segment) => segment.includes('*')),
  }));
}

/** @param rest returns the ways that remain after each pattern has advanced by so many segments */
function waysFrom(
  left: string | undefined,
  right: string | undefined,
  rest: (left: number, right: number) => Segments[],
): Segments[] {
  if (left === undefined && right === undefined) return [[]];
  if (left === '**' && right === '**') return prefixed('**', [...rest(1, 0), ...rest(0, 1)]);
  if (left === '**') return [...rest(1, 0), ...(right === undefined ? [] : prefixed(right, rest(0, 1)))];
  if (right === '**') return [...rest(0, 1), ...(left === undefined ? [] : prefixed(left, rest(1, 0)))];
  if (left === undefined || right === undefined) return [];
  if (left === '*') return prefixed(right, rest(1, 1));
  return right === '*' || right === left ? prefixed(left, rest(1, 1)) : [];
}

function prefixed(segment: string, ways: readonly Segments[]): Segments[] {
  return ways.map((way) => (segment === '**' && way[0] === '**' ? way : [segment, ...way]));
}
