/** Generates sample names for a pattern. Wildcards get a segment that no pattern has, to avoid accidental matches. */

import type { Pattern } from '../rule/pattern.ts';

const ANY = 'any';

/** Returns a name that both patterns match, if any. `taken` has every literal segment of the compared patterns. */
export function sharedSampleName(
  a: Pattern,
  b: Pattern,
  taken: ReadonlySet<string>,
): readonly string[] | undefined {
  const fresh = freshSegment(taken);
  // Depth-first search over at most 31 × 31 pairs of positions. Each `**` consumes a segment only if it must.
  const dead = new Set<number>();
  const walk = (i: number, j: number, name: readonly string[]): readonly string[] | undefined => {
    const left = a.segments[i];
    const right = b.segments[j];
    if (left === undefined && right === undefined) return name;
    const place = i * 64 + j;
    if (dead.has(place)) return undefined;
    const found =
      (left === '**' ? walk(i + 1, j, name) : undefined) ??
      (right === '**' ? walk(i, j + 1, name) : undefined) ??
      step(i, j, left, right, name);
    if (found === undefined) dead.add(place);
    return found;
  };
  const step = (
    i: number,
    j: number,
    left: string | undefined,
    right: string | undefined,
    name: readonly string[],
  ): readonly string[] | undefined => {
    if (left === undefined || right === undefined || (left === '**' && right === '**')) return undefined;
    const segment = isWild(left) ? (isWild(right) ? fresh : right) : left;
    if (!isWild(left) && !isWild(right) && left !== right) return undefined;
    return walk(left === '**' ? i : i + 1, right === '**' ? j : j + 1, [...name, segment]);
  };
  const name = walk(0, 0, []);
  // A lone `**` can match zero segments, but a name needs at least one.
  return name === undefined || name.length > 0 ? name : [fresh];
}

/** Returns sample names for one pattern, with `**` expanded to two, one and zero segments. */
export function sampleNames(pattern: Pattern, taken: ReadonlySet<string>): readonly (readonly string[])[] {
  const fresh = freshSegment(taken);
  const lengths = pattern.segments.includes('**') ? [2, 1, 0] : [0];
  return lengths
    .map((length) =>
      pattern.segments.flatMap((segment) =>
        segment === '**' ? new Array<string>(length).fill(fresh) : segment === '*' ? [fresh] : [segment],
      ),
    )
    .filter((name) => name.length > 0);
}

function isWild(segment: string): boolean {
  return segment === '*' || segment === '**';
}

function freshSegment(taken: ReadonlySet<string>): string {
  let name = ANY;
  for (let i = 2; taken.has(name); i++) name = `${ANY}${i}`;
  return name;
}
