import { parse } from '@marcbachmann/cel-js';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { implies } from './implication.ts';

it.each([
  ['a && b', 'a'],
  ['a', 'b || a'],
  ['(a || b) && c && d', 'd && (b || a || e)'],
  ['x.n < 5', 'x.n < 10'],
  ['x.n < 5', 'x.n <= 5'],
  ['x.n > 10', 'x.n >= 5'],
  ['x.s == "a"', "x.s in ['a', 'b']"],
  ['x.s.startsWith("ab")', 'x.s.startsWith("a")'],
])('`%s` is stricter than `%s`', (narrow, wide) => {
  expect(implies(narrow, wide)).toBe(true);
  expect(implies(wide, narrow)).toBe(false);
});

it.each([
  ['x.n < 5', 'x.m < 10'],
  ['x.n < 5', 'x.n > 1'],
  ['x.n == 1u', 'x.n == 2u'],
  ['x.s == b"a"', 'x.s == b"b"'],
  ['x.s in ["a", y]', 'x.s in ["a"]'],
  ['x.s == "y"', 'x.s == y'],
  ['x.s.endsWith("ab")', 'x.s.endsWith("a")'],
  ['!(a && b)', '!a'],
  ['a && b || c', 'a'],
  ['a && (', 'a'],
])('does not take `%s` to imply `%s`', (narrow, wide) => {
  expect(implies(narrow, wide)).toBe(false);
});

it('gives up on conditions that are too intricate', () => {
  const names = Array.from({ length: 200 }, (_, i) => `a${i}`);
  expect(implies(names.join(' && '), names.toReversed().join(' && '))).toBe(false);
});

it('agrees with the evaluator, also if a fact is missing or has another type', async () => {
  const test = fc.constantFrom(
    ...['< 1', '<= 1', '< 2', '> 1', '>= 1', '== "a"', 'in ["a", "ab"]'].map((rest) => `f.x ${rest}`),
    ...['f.x.startsWith("a")', 'f.x.startsWith("ab")', 'f.y == "a"', 'f.y != "a"'],
  );
  const joined = (part) =>
    fc.oneof(
      part,
      fc.tuple(part, fc.constantFrom('&&', '||'), part).map((words) => `(${words.join(' ')})`),
    );
  const condition = joined(joined(test));
  const situations = [{}, ...[0n, 1n, 1.5, 2n, 'a', 'ab', 'b', null, []].map((x) => ({ x }))].flatMap((f) =>
    [{}, { y: 'a' }, { y: 'b' }].map((more) => ({ f: { ...f, ...more } })),
  );
  const ranks = (text) => {
    const evaluate = parse(text);
    return situations.map((facts) => {
      try {
        return evaluate(facts) ? 2 : 0;
      } catch {
        return 1;
      }
    });
  };
  const pairs = await fc.sample(fc.tuple(condition, condition), { seed: 1, numRuns: 2000 });
  const proven = pairs.filter(([narrow, wide]) => implies(narrow, wide));
  const wrong = proven.filter(([narrow, wide]) => {
    const ofWide = ranks(wide);
    return ranks(narrow).some((rank, i) => rank > ofWide[i]);
  });
  expect(wrong).toEqual([]);
  expect(proven.length).toBeGreaterThan(150);
});
