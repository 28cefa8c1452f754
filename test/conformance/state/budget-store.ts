/** What every store of budgets for life does, however many uses take the last of one at once. */

import { beforeEach, describe, expect, it } from 'vitest';
import type { Port } from '../../../broker/state/sqlite/port.ts';
import type { BudgetClaim, BudgetStore } from '../../../broker/state/tables/budget-rows.ts';
import type { ReservationStore } from '../../../broker/state/tables/writes.ts';
import { AnswerLost, awkward } from '../../fakes/awkward-store.ts';

/** Rows behind their port, and the store that takes and writes them in one step. */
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

    it('gives no more than there is, whoever asks at once', async () => {
      const asked = await Promise.all(Array.from({ length: 20 }, () => state.reserve([claim()], [])));
      expect(asked.filter((refusal) => refusal === undefined)).toHaveLength(3);
      expect(asked.find((refusal) => refusal !== undefined)).toEqual({ claim: 0, why: 'used-up' });
      expect(await rows.used('c', 'a')).toBe(3);
    });

    it('takes all that one use claims, or nothing', async () => {
      const claims = [claim(), claim({ counter: 'd', amount: 4 })];
      expect(await state.reserve(claims, [])).toEqual({ claim: 1, why: 'used-up' });
      expect([await rows.used('c', 'a'), await rows.used('d', 'a')]).toEqual([undefined, undefined]);
    });

    it('says what it would refuse, and takes nothing', async () => {
      expect(await state.refusal([claim({ amount: 3 })])).toBeUndefined();
      expect(await state.refusal([claim({ amount: 2 }), claim({ amount: 2 })])).toEqual({
        claim: 1,
        why: 'used-up',
      });
      expect(await rows.used('c', 'a')).toBeUndefined();
    });

    it('has again what is given back, and counts no more subjects than it may', async () => {
      await state.reserve([claim({ amount: 3 })], []);
      await state.write([{ kind: 'give-back', claim: claim({ amount: 2 }) }]);
      expect(await state.reserve([claim({ amount: 2 })], [])).toBeUndefined();
      await state.reserve([claim({ subject: 'b' })], []);
      expect(await state.reserve([claim({ subject: 'x' })], [])).toEqual({
        claim: 0,
        why: 'too-many-subjects',
      });
    });

    it('has taken what it was asked for, also when nobody hears of it', async () => {
      const deaf = awkward(state, { isLost: () => true });
      await expect(deaf.reserve([claim()], [])).rejects.toThrow(AnswerLost);
      expect(await rows.used('c', 'a')).toBe(1);
    });

    it('is raised to what the log says, and never lowered', async () => {
      await state.reserve([claim({ amount: 2 })], []);
      const totals = [1, 3].map((amount, i) => ({ counter: 'c', subject: `${'ab'[i]}`, amount }));
      expect(await rows.raise(totals)).toBe(1);
      expect([await rows.used('c', 'a'), await rows.used('c', 'b')]).toEqual([2, 3]);
    });
  });
}
