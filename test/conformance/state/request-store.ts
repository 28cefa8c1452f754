/** The conformance suite for idempotency stores. A request's row exists exactly as long as its reservations. */

import { beforeEach, describe, expect, it } from 'vitest';
import type { RequestRow, RequestStore } from '../../../broker/state/tables/request-rows.ts';
import type { Claim, ReservationStore } from '../../../broker/state/tables/writes.ts';
import { AnswerLost, awkward } from '../../fakes/cluster/awkward-store.ts';

const ID = new Uint8Array(16).fill(1);
const row = (more: Partial<RequestRow> = {}): RequestRow => ({
  subject: 'a',
  id: ID,
  digest: new Uint8Array(32),
  at: 1000,
  body: '{}',
  result: null,
  ...more,
});
const LAST: Claim = {
  kind: 'budget',
  counter: 'c',
  subject: 'a',
  amount: 1,
  max: 1,
  maxSubjects: 1,
};

/** @param make an empty store */
export function describeRequestStore(
  name: string,
  make: () => { readonly rows: RequestStore; readonly state: ReservationStore },
): void {
  describe(`idempotency records in ${name}`, () => {
    let { rows, state } = make();
    beforeEach(() => {
      ({ rows, state } = make());
    });
    const put = (more?: Partial<RequestRow>) => ({ kind: 'put-request', row: row(more) }) as const;

    it('stores a record only for the request that wins a race for the last unit of a budget', async () => {
      const subjects = ['a', 'b'];
      const answers = await Promise.all(subjects.map((subject) => state.reserve([LAST], [put({ subject })])));
      const found = await Promise.all(subjects.map((subject) => rows.find(subject, ID)));
      expect(found.map((one) => one !== undefined)).toEqual(answers.map((refusal) => refusal === undefined));
      expect(found.filter((one) => one !== undefined)).toHaveLength(1);
    });

    it("keeps a request's record and its budget charge if the store's response is lost", async () => {
      const deaf = awkward(state, { isLost: () => true });
      await expect(deaf.reserve([LAST], [put({ body: '{"a":1}' })])).rejects.toThrow(AnswerLost);
      expect(await rows.find('a', ID)).toMatchObject({ body: '{"a":1}' });
      expect(await state.refusal([LAST])).toEqual({ claim: 0, why: 'used-up' });
    });

    it("deletes a request's record and releases its budget, but keeps another workload's record with the same request id", async () => {
      await state.reserve([LAST], [put(), put({ subject: 'b' })]);
      await state.write([
        { kind: 'remove-request', subject: 'a', id: ID },
        { kind: 'give-back', claim: LAST },
      ]);
      expect([await rows.find('a', ID), await state.refusal([LAST])]).toEqual([undefined, undefined]);
      expect(await rows.find('b', ID)).toMatchObject({ subject: 'b' });
    });

    it('prunes requests after a day', async () => {
      await state.write([put(), put({ subject: 'b', at: 2000 })]);
      expect(await rows.prune(86_400_000 + 1001)).toBe(1);
      expect([await rows.find('a', ID), (await rows.find('b', ID))?.at]).toEqual([undefined, 2000]);
    });
  });
}
