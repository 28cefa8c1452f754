/** The conformance suite for rotation stores. A key has at most one rotation at a time. */

import { beforeEach, describe, expect, it } from 'vitest';
import type { KeySetAgeStore } from '../../../broker/state/tables/key-set-age-rows.ts';
import type { PlanStore } from '../../../broker/state/tables/plan-rows.ts';
import type { RotationRow, RotationStore } from '../../../broker/state/tables/rotation-rows.ts';

const row = (key: string, more: Partial<RotationRow> = {}): RotationRow => ({
  key,
  version: 0,
  step: 'prepare',
  since: 1_700_000_000_000,
  overlapMs: 86_400_000,
  keepMs: undefined,
  waitMs: undefined,
  isPaused: false,
  by: 'spiffe://example.org/human/alice',
  reason: 'a year old',
  algorithm: '',
  plan: '',
  ...more,
});

/** @param make an empty store */
export function describeRotationStore(name: string, make: () => RotationStore): void {
  describe(`rotations in ${name}`, () => {
    let store: RotationStore;
    beforeEach(() => {
      store = make();
    });

    it('keeps the changes of a rotation until it drops them or ends', async () => {
      const changed = (key: string) => row(key, { changes: { modulusBits: 3072, tokens: ['b'] } });
      for (const key of ['a', 'b']) await store.begin(changed(key));
      expect(await store.begin(row('a'))).toBe(false);
      expect(await store.all()).toEqual([changed('a'), changed('b')]);
      await store.change(row('a'));
      await store.end('b');
      await store.begin(row('b'));
      expect(await store.all()).toEqual([row('a'), row('b')]);
    });

    it('stores, updates and removes rotations by key', async () => {
      for (const one of [row('b', { keepMs: 5, waitMs: 6 }), row('a')])
        expect(await store.begin(one)).toBe(true);
      const changed = row('a', {
        version: 2,
        step: 'activate',
        since: 1_700_000_000_001,
        isPaused: true,
        algorithm: 'ES384',
        overruleWorkloads: true,
        token: 'b',
      });
      expect(await store.change(changed)).toBe(true);
      expect(await store.all()).toEqual([changed, row('b', { keepMs: 5, waitMs: 6 })]);
      await store.end('a');
      expect(await store.all()).toEqual([row('b', { keepMs: 5, waitMs: 6 })]);
      expect(await store.change(changed)).toBe(false);
    });

    it('a new rotation replaces one whose only remaining step is to deactivate the old key version, unless that one is paused', async () => {
      await store.begin(row('a', { step: 'deactivate' }));
      await store.begin(row('b', { step: 'deactivate', isPaused: true }));
      expect([await store.begin(row('a')), await store.begin(row('b'))]).toEqual([true, false]);
      expect(await store.all()).toMatchObject([row('a'), { step: 'deactivate' }]);
    });

    it('updates or deletes a key rotation record only if it has not changed since the caller read it', async () => {
      const [before, paused] = [row('a'), row('a', { isPaused: true })];
      for (const one of [before, row('b')]) await store.begin(one);
      expect(await store.change(paused, before)).toBe(true);
      expect(await store.change(row('a', { step: 'activate' }), before)).toBe(false);
      expect([await store.end('a', before), await store.all('a')]).toEqual([false, [paused]]);
      expect([await store.end('a', paused), await store.all('a')]).toEqual([true, []]);
    });

    it('starts only one of two concurrent rotations', async () => {
      const begun = await Promise.all(['x', 'y'].map((by) => store.begin(row('a', { by }))));
      expect(begun.toSorted()).toEqual([false, true]);
      expect(await store.all()).toMatchObject([{ by: begun[0] ? 'x' : 'y' }]);
    });
  });
}

export function planOfKeys(id: string, keys: readonly string[]): Parameters<PlanStore['add']> {
  return [
    {
      id,
      selectors: ['**'],
      startedAt: 5,
      deadline: 6,
      atMost: 7,
      algorithm: 'ES384',
      isPaused: false,
      by: 'alice',
      reason: 'advisory',
    },
    keys.map((key, i) => ({ key, version: 1, place: -i, rotation: row(key, { plan: id, step: 'queued' }) })),
  ];
}

export function describePlanStore(name: string, make: () => PlanStore): void {
  describe(`bulk key rotation plans in ${name}`, () => {
    it('stores only one of two plans that are created concurrently for the same keys', async () => {
      const store = make();
      const taken = await Promise.all(['x', 'y'].map((id) => store.add(...planOfKeys(id, ['a', 'b']))));
      expect(taken.flat()).toEqual(['a', 'b']);
      const [terms] = planOfKeys(taken[0]!.length > 0 ? 'x' : 'y', []);
      expect(await store.all()).toMatchObject([{ ...terms, keys: [{ key: 'b' }, { key: 'a' }] }]);
    });

    it('pauses and cancels one plan and no other', async () => {
      const store = make();
      for (const id of ['x', 'y']) await store.add(...planOfKeys(id, [id]));
      await store.pause('y', true);
      expect((await store.all()).map(({ isPaused }) => isPaused)).toEqual([false, true]);
      expect([await store.cancel('x'), await store.cancel('x')]).toEqual([1, 0]);
      expect(await store.add(...planOfKeys('z', ['x', 'y']))).toEqual(['x']);
    });
  });
}

export function describeKeySetAgeStore(name: string, make: () => KeySetAgeStore): void {
  it(`cache lifetimes of published key sets in ${name}: after max-age is lowered, the old value counts until cached copies expire`, async () => {
    const store = make();
    expect(await store.handOut('a', 100, 1000)).toBe(1100);
    expect(await store.handOut('a', 10, 5000)).toBe(5100);
    expect(await store.handOut('b', 10, 5000)).toBe(5010);
    expect(await store.handOut('a', 10, 5050)).toBe(5100);
    expect(await store.handOut('a', 10, 5100)).toBe(5110);
  });
}
