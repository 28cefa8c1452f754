import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { TransientMap } from './transient-map.ts';

test('has the same entries and order as a built-in Map after thousands of random insertions and removals', async () => {
  const step = fc.record({ key: fc.nat(20), isSet: fc.boolean() });
  await fc.assert(
    fc.property(fc.array(step, { minLength: 3000, maxLength: 3000 }), (steps) => {
      const map = new TransientMap<number, object>();
      const model = new Map<number, object>();
      for (const [at, { key, isSet }] of steps.entries()) {
        if (isSet) {
          const value = { at };
          map.set(key, value);
          model.set(key, value);
        } else {
          expect(map.take(key)).toBe(model.get(key));
          model.delete(key);
        }
      }
      expect([...map]).toEqual([...model]);
      expect(map.takeAll()).toEqual([...model.values()]);
      expect(map.size).toBe(0);
    }),
    { numRuns: 10 },
  );
});

test('skips entries removed during iteration, even if the backing Map is replaced', () => {
  const map = new TransientMap<number, object>();
  const keys = Array.from({ length: 4000 }, (_, key) => key);
  for (const key of keys) map.set(key, {});
  const seen: number[] = [];
  for (const [key] of map) {
    seen.push(key);
    map.take(key);
    map.take(key + 1);
  }
  expect(seen).toEqual(keys.filter((key) => key % 2 === 0));
});
