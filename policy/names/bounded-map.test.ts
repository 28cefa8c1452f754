import * as fc from 'fast-check';
import { expect, it, vi } from 'vitest';
import { BoundedMap } from './bounded-map.ts';

it('behaves like a Map that drops its first entry when it is over the limit', async () => {
  const step = fc.tuple(fc.nat(30), fc.nat(9));
  await fc.assert(
    fc.property(fc.nat(8), fc.array(step, { minLength: 100 }), (limit, steps) => {
      const map = new BoundedMap<number, number>(limit);
      const model = new Map<number, number>();
      for (const [action, key] of steps) {
        for (const one of [map, model]) {
          if (action === 0) one.clear();
          else if (action < 10) one.delete(key);
          else one.set(key, action);
        }
        if (model.size > limit) model.delete([...model.keys()][0]!);
        if (action % 2 === 0) expect(map.oldest()).toEqual([...model][0]);
        expect([...map]).toEqual([...model]);
      }
    }),
  );
});

it('starts one iterator for each turnover of its entries, not for each eviction', () => {
  const map = new BoundedMap<number, true>(1_000);
  const keys = vi.spyOn(map, 'keys');
  for (let i = 0; i < 11_000; i++) map.set(i, true);
  expect(keys).toHaveBeenCalledTimes(10);
});
