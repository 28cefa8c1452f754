import { expect, it } from 'vitest';
import { alternativesOf } from './comparisons.ts';
import { mayAllHold } from './condition-overlap.ts';
import { namesMayFit } from './name-overlap.ts';

it('proves no contradiction once its steps are spent', () => {
  const conditions = ['request.bytes < 5', 'request.bytes > 5'].map((text) => alternativesOf(text, true));
  expect(mayAllHold(conditions, { left: 100 }, () => true)).toBe(false);
  expect(mayAllHold(conditions, { left: 1 }, () => true)).toBe(true);
});

it('knows that the empty key name of `random` has no segments', () => {
  const [comparisons] = alternativesOf('key.name == "" && size(key.path) == 0', true);
  expect(namesMayFit(comparisons, { key: [], workload: [] }, { left: 100 })).toBe(true);
});
