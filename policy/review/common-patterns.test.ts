import { expect, it } from 'vitest';
import { matchesPattern, parseSpiffeIdPattern } from '../rule/pattern.ts';
import { commonPatterns } from './common-patterns.ts';

function pathsOf(segments: string[], most: number): string[][] {
  if (most === 0) return [];
  const longer = pathsOf(segments, most - 1).flatMap((path) => segments.map((one) => [one, ...path]));
  return [...segments.map((one) => [one]), ...longer];
}

it('matches exactly the IDs that both patterns match, for every pair of short patterns', () => {
  const patterns = pathsOf(['a', 'b', '*', '**'], 3)
    .map((path) => path.join('/'))
    .filter((path) => !path.includes('**/**'))
    .map((path) => parseSpiffeIdPattern(`spiffe://x/${path}`));
  const ids = pathsOf(['a', 'b'], 4).map((path) => ['x', ...path]);
  const wrong = patterns.flatMap((a) =>
    patterns.flatMap((b) => {
      const common = commonPatterns(a, b);
      const isInBoth = (id) => matchesPattern(a, id) && matchesPattern(b, id);
      const isRight = ids.every((id) => isInBoth(id) === common.some((one) => matchesPattern(one, id)));
      return isRight ? [] : `${a.text} ${b.text}`;
    }),
  );
  expect(wrong).toEqual([]);
});
