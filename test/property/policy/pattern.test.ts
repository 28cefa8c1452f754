import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import {
  matchesPattern,
  type Pattern,
  parseKeyPattern,
  patternCovers,
  patternsOverlap,
} from '../../../policy/rule/pattern.ts';
import { PatternIndex } from '../../../policy/rule/pattern-index.ts';
import { runsOf } from '../../fakes/runner/property-runs.ts';
import { naiveMatches } from './naive-policy.ts';

const pattern: fc.Arbitrary<Pattern> = fc
  .array(fc.constantFrom('a', 'b', '*', '**'), { minLength: 1, maxLength: 4 })
  .map((parts) =>
    parseKeyPattern(parts.filter((part, i) => part !== '**' || parts[i - 1] !== '**').join('/')),
  );

// All names of up to six segments. `z` represents any segment that no pattern names. If two patterns of at most four
// segments overlap, they both match one of these.
const NAMES: string[][] = [[]];
for (let from = 0, length = 1; length <= 6; length++) {
  const to = NAMES.length;
  for (; from < to; from++) for (const next of ['a', 'b', 'z']) NAMES.push([...(NAMES[from] ?? []), next]);
}

it('matchesPattern and PatternIndex agree with a naive matcher', async () => {
  await fc.assert(
    fc.property(fc.array(pattern, { maxLength: 6 }), fc.constantFrom(...NAMES), (patterns, name) => {
      const index = new PatternIndex();
      for (const [i, one] of patterns.entries()) {
        index.add(one, i);
        // A lookup changes the index's internal structure.
        if (i === 2) index.find(name.toReversed());
      }
      const expected = patterns.flatMap((one, i) => (naiveMatches(one.segments, name) ? [i] : []));
      expect(patterns.flatMap((one, i) => (matchesPattern(one, name) ? [i] : []))).toEqual(expected);
      expect([...index.find(name)].toSorted()).toEqual(expected);
    }),
    { numRuns: runsOf(2000) },
  );
});

it('patternsOverlap is true exactly when a name matches both patterns', async () => {
  await fc.assert(
    fc.property(pattern, pattern, (a, b) => {
      const shared = NAMES.some((name) => naiveMatches(a.segments, name) && naiveMatches(b.segments, name));
      expect(patternsOverlap(a, b)).toBe(shared);
      expect(patternsOverlap(b, a)).toBe(shared);
    }),
    { numRuns: runsOf(1000) },
  );
});

it('if patternCovers(a, b) is true, every name that matches pattern b also matches pattern a', async () => {
  await fc.assert(
    fc.property(pattern, pattern, (wide, narrow) => {
      expect(patternCovers(wide, wide)).toBe(true);
      fc.pre(patternCovers(wide, narrow));
      expect(
        NAMES.filter((name) => naiveMatches(narrow.segments, name) && !naiveMatches(wide.segments, name)),
      ).toEqual([]);
    }),
    { numRuns: runsOf(500) },
  );
});
