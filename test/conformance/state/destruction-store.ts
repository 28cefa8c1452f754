/** What every store of destructions does: what is done on one token is not forgotten for what is done on another. */

import { beforeEach, describe, expect, it } from 'vitest';
import type { DestructionRow, DestructionStore } from '../../../broker/state/tables/destruction-rows.ts';

const row = (key: string, more: Partial<DestructionRow> = {}): DestructionRow => ({
  key,
  version: 1,
  dueAt: 1_800_000_000_000,
  abandoned: 0,
  done: [],
  by: 'spiffe://example.org/human/alice',
  reason: 'a year old',
  ...more,
});

/** @param make an empty store */
export function describeDestructionStore(name: string, make: () => DestructionStore): void {
  describe(`destructions in ${name}`, () => {
    let store: DestructionStore;
    beforeEach(() => {
      store = make();
    });

    it('gives back what was put last, by key and version, until it ends', async () => {
      for (const one of [row('b'), row('a', { version: 2 }), row('a')]) await store.put(one);
      const again = row('a', { dueAt: 1_900_000_000_000, abandoned: 7, reason: 'test data' });
      await store.put(again);
      await store.end('b', 1);
      expect(await store.all()).toEqual([again, row('a', { version: 2 })]);
      expect([await store.find('a', 1), await store.find('b', 1)]).toEqual([again, undefined]);
    });

    it('adds none in the place of another, and ends one of a version that is not to be destroyed', async () => {
      await store.put(row('a', { abandoned: 7 }));
      for (const key of ['a', 'b']) await store.add(row(key));
      expect(await store.all()).toEqual([row('a', { abandoned: 7 }), row('b')]);
      await store.endUnlessWanted('a', 1);
      expect(await store.all()).toEqual([row('b')]);
    });

    it('has each token once on which it is done, whoever says so', async () => {
      await store.put(row('a'));
      await Promise.all(['cafe', 'beef', 'cafe'].map((serial) => store.putDone('a', 1, serial)));
      await store.putDone('b', 1, 'cafe');
      const [only, ...others] = await store.all();
      expect([only?.done.toSorted(), others]).toEqual([['beef', 'cafe'], []]);
    });
  });
}
