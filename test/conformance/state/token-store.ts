/** The conformance suite for stores of logins, findings and drains, including several brokers that share tokens. */

import { beforeEach, describe, expect, it } from 'vitest';
import type { SerialStore } from '../../../broker/state/tables/serial-rows.ts';
import type { TokenStore } from '../../../broker/state/tables/token-rows.ts';

const PIN = 'file:/etc/pin';

/** @param make an empty store */
export function describeTokenStore(name: string, make: () => TokenStore): void {
  describe(`HSM token logins, findings and drains in ${name}`, () => {
    let store: TokenStore;
    beforeEach(() => {
      store = make();
    });
    const begin = (isUncounted = false) => store.beginLogin('a', PIN, isUncounted);

    it('numbers login attempts separately for each token and PIN', async () => {
      for (const number of [1, 2]) {
        expect(await begin()).toBe(number);
        await store.putLoginOutcome('a', PIN, 'accepted');
      }
      expect(await store.beginLogin('b', PIN, false)).toBe(1);
      expect(await store.beginLogin('a', 'file:/etc/other', false)).toBe(1);
      expect(await store.lastLogin('a', PIN)).toEqual({ outcome: 'accepted', number: 2 });
      expect(await store.lastLogin('c', PIN)).toBeUndefined();
    });

    it('starts only one of many concurrent attempts with an unverified PIN', async () => {
      const begun = await Promise.all(Array.from({ length: 20 }, () => begin()));
      expect(begun.filter((attempt) => attempt !== 'unfinished')).toEqual([1]);
      expect(await store.lastLogin('a', PIN)).toEqual({ outcome: 'unfinished', number: 1 });
    });

    it('after a login attempt with no recorded result, allows another only if the token reports no failed PIN attempt', async () => {
      await begin();
      expect(await begin()).toBe('unfinished');
      expect(await begin(true)).toBe(2);
    });

    it('blocks logins after a rejected PIN until the rejection is cleared, even if a late success is reported', async () => {
      await begin();
      await store.putLoginOutcome('a', PIN, 'rejected');
      await store.putLoginOutcome('a', PIN, 'accepted');
      expect([await begin(), await begin(true)]).toEqual(['rejected', 'rejected']);
      for (let i = 0; i < 2; i++) await store.clearLogins('a');
      expect(await begin()).toBe(2);
    });

    it('keeps the first finding against a token, until that is cleared', async () => {
      await store.putFinding('a', 'wrong bytes');
      await store.putFinding('a', 'a consequence');
      expect([await store.finding('a'), await store.finding('b')]).toEqual(['wrong bytes', undefined]);
      expect(await store.findingTime('a')).toMatch(/^\d{4}-.+Z$/);
      for (let i = 0; i < 2; i++) await store.clearFinding('a');
      expect(await store.findingTime('a')).toBeUndefined();
      expect(await store.finding('a')).toBeUndefined();
    });

    it('drains and undrains tokens idempotently', async () => {
      for (const token of ['one', 'one', 'two']) await store.putDrain(token);
      expect(await store.drains()).toEqual(new Set(['one', 'two']));
      for (let i = 0; i < 2; i++) await store.removeDrain('one');
      expect(await store.drains()).toEqual(new Set(['two']));
    });
  });
}

/** @param make an empty store */
export function describeSerialStore(name: string, make: () => SerialStore): void {
  describe(`cluster-wide token state in ${name}`, () => {
    let store: SerialStore;
    beforeEach(() => {
      store = make();
    });
    const take = async (origin: string, changes = 0) =>
      store.takeTurn('cafe', origin, PIN, { number: (await store.turn('cafe')).number }, changes);

    it('lets one broker at a time log in to a token, and records an unknown outcome for a login that another broker supersedes', async () => {
      const asked = ['a', 'b', 'c'].map((origin) => store.takeTurn('cafe', origin, PIN, { number: 0 }, 0));
      expect((await Promise.all(asked)).filter(Boolean)).toHaveLength(1);
      expect(await take('d')).toBe(true);
      await store.endTurn('cafe', 1, 'accepted');
      expect(await store.turn('cafe')).toMatchObject({ number: 2, origin: 'd', isOpen: true, unknown: 1 });
      await store.endTurn('cafe', 2, 'accepted');
      expect(await store.turn('cafe')).toMatchObject({ isOpen: false, unknown: 0 });
    });

    it("blocks all brokers' logins after a rejected PIN, and an unblock does not cancel a login that started after it was requested", async () => {
      await take('a');
      await store.putRefusal('cafe', 'b', PIN);
      expect(await take('c')).toBe(false);
      await store.unblock('cafe', 0);
      expect(await store.turn('cafe')).toMatchObject({ isOpen: true, refusedAt: '', unblocks: 1 });
      await store.unblock('cafe', 1);
      expect(await store.turn('cafe')).toMatchObject({ isOpen: false, unknown: 0 });
    });

    it("allows one PIN change at a time, blocks other brokers' logins during it, and blocks logins with the old PIN afterwards", async () => {
      expect([await store.beginPlan('cafe', 'a', 0, 0), await store.beginPlan('cafe', 'b', 0, 0)]).toEqual([
        1,
        undefined,
      ]);
      expect([await take('b'), await take('a'), await store.beginChange('cafe', 1)]).toEqual([
        false,
        true,
        true,
      ]);
      await store.endPlan('cafe', { number: 1, step: 'joining' }, false, '');
      expect((await store.plan('cafe')).step).toBe('changing');
      for (let i = 0; i < 2; i++) await store.endPlan('cafe', { number: 1, step: 'changing' }, true, '');
      expect([await take('b'), await take('b', 1), await store.beginChange('cafe', 1)]).toEqual([
        false,
        true,
        false,
      ]);
    });

    it('abandoning a PIN change clears a recorded rejection of the new PIN, but not one of the current PIN', async () => {
      for (const [number, pin, refusedAt] of [
        [1, 'next', ''],
        [2, PIN, 'a'],
      ] as const) {
        await store.beginPlan('cafe', 'a', 0, 0);
        await store.putRefusal('cafe', 'a', pin);
        await store.endPlan('cafe', { number, step: 'joining' }, false, 'next');
        expect((await store.turn('cafe')).refusedAt).toBe(refusedAt);
      }
    });

    it('refuses logins and PIN changes while a token is blocked, and accepts only one of two concurrent attempts to unblock it', async () => {
      await store.putHold('cafe');
      expect([await take('a'), await store.beginPlan('cafe', 'a', 0, 0)]).toEqual([false, undefined]);
      const release = () => store.release('cafe', { number: 0, step: 'none', changes: 0 }, true);
      expect((await Promise.all([release(), release()])).toSorted()).toEqual([false, true]);
      expect(await take('a', 1)).toBe(true);
    });

    it('drains and undrains idempotently', async () => {
      for (let i = 0; i < 2; i++) await store.putDrain('cafe');
      expect([await store.isDrained('cafe'), await store.isDrained('f00d')]).toEqual([true, false]);
      for (let i = 0; i < 2; i++) await store.removeDrain('cafe');
      expect(await store.isDrained('cafe')).toBe(false);
    });
  });
}
