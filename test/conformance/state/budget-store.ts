/** The conformance suite for lifetime budget stores, including concurrent reservations. */

import { beforeEach, describe, expect, it } from 'vitest';
import type { Port } from '../../../broker/state/sqlite/port.ts';
import type { BudgetClaim, BudgetStore } from '../../../broker/state/tables/budget-rows.ts';
import type { ReservationStore } from '../../../broker/state/tables/writes.ts';
import { AnswerLost, awkward } from '../../fakes/cluster/awkward-store.ts';

/** A table's port, and the store that reserves and writes its rows atomically. */
export interface TakenStore<T> {
  readonly rows: Port<T>;
  readonly state: ReservationStore;
}

const claim = (more: Partial<BudgetClaim> = {}): BudgetClaim => ({
  kind: 'budget',
  counter: 'c',
  subject: 'a',
  amount: 1,
  max: 3,
  maxSubjects: 2,
  ...more,
});

/** @param make an empty store */
export function describeBudgetStore(
  name: string,
  make: () => { readonly rows: BudgetStore; readonly state: ReservationStore },
): void {
  describe(`budgets in ${name}`, () => {
    let { rows, state } = make();
    beforeEach(() => {
      ({ rows, state } = make());
    });

    it('never exceeds the budget under concurrent reservations', async () => {
      const asked = await Promise.all(Array.from({ length: 20 }, () => state.reserve([claim()], [])));
      expect(asked.filter((refusal) => refusal === undefined)).toHaveLength(3);
      expect(asked.find((refusal) => refusal !== undefined)).toEqual({ claim: 0, why: 'used-up' });
      expect(await rows.used('c', 'a')).toBe(3);
    });

    it('reserves several budgets atomically', async () => {
      const claims = [claim(), claim({ counter: 'd', amount: 4 })];
      expect(await state.reserve(claims, [])).toEqual({ claim: 1, why: 'used-up' });
      expect([await rows.used('c', 'a'), await rows.used('d', 'a')]).toEqual([undefined, undefined]);
    });

    it('reports in a dry run whether a reservation would exceed the budget, without spending any of it', async () => {
      expect(await state.refusal([claim({ amount: 3 })])).toBeUndefined();
      expect(await state.refusal([claim({ amount: 2 }), claim({ amount: 2 })])).toEqual({
        claim: 1,
        why: 'used-up',
      });
      expect(await rows.used('c', 'a')).toBeUndefined();
    });

    it('makes released budget available again, and caps the number of subjects that one budget tracks', async () => {
      await state.reserve([claim({ amount: 3 })], []);
      await state.write([{ kind: 'give-back', claim: claim({ amount: 2 }) }]);
      expect(await state.reserve([claim({ amount: 2 })], [])).toBeUndefined();
      await state.reserve([claim({ subject: 'b' })], []);
      expect(await state.reserve([claim({ subject: 'x' })], [])).toEqual({
        claim: 0,
        why: 'too-many-subjects',
      });
    });

    it("keeps the budget charged if the store's response to a reservation is lost", async () => {
      const deaf = awkward(state, { isLost: () => true });
      await expect(deaf.reserve([claim()], [])).rejects.toThrow(AnswerLost);
      expect(await rows.used('c', 'a')).toBe(1);
    });

    it('raises usage to the audit log’s totals, and never lowers it', async () => {
      await state.reserve([claim({ amount: 2 })], []);
      const totals = [1, 3].map((amount, i) => ({ counter: 'c', subject: `${'ab'[i]}`, amount }));
      expect(await rows.raise(totals)).toBe(1);
      expect([await rows.used('c', 'a'), await rows.used('c', 'b')]).toEqual([2, 3]);
    });
  });
}
