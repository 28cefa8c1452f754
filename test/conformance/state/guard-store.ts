/** The conformance suite for replay guard stores, including concurrent requests with the same value. */

import { beforeEach, describe, expect, it } from 'vitest';
import type { Port } from '../../../broker/state/sqlite/port.ts';
import type { GuardClaim, GuardRows } from '../../../broker/state/tables/guard-rows.ts';
import type { ReservationStore } from '../../../broker/state/tables/writes.ts';
import { AnswerLost, awkward } from '../../fakes/cluster/awkward-store.ts';

const contentOf = (byte: number) => new Uint8Array(32).fill(byte);
const number = (value: bigint, content = 1): GuardClaim => ({
  kind: 'monotonic',
  guard: 'seq',
  key: 'k',
  value,
  content: contentOf(content),
  signed: undefined,
});
const thing = (name: number, content = 1): GuardClaim => ({
  kind: 'unique',
  guard: 'subject',
  key: 'k',
  hash: contentOf(name),
  content: contentOf(content),
  maxValues: 2,
});

/** @param make an empty store */
export function describeGuardStore(
  name: string,
  make: () => { readonly rows: Port<GuardRows>; readonly state: ReservationStore },
): void {
  describe(`replay guard values in ${name}`, () => {
    let { rows, state } = make();
    beforeEach(() => {
      ({ rows, state } = make());
    });
    const reserve = (...claims: readonly GuardClaim[]) => state.reserve(claims, []);
    const giveBack = (claim: GuardClaim) => state.write([{ kind: 'give-back', claim }]);

    it.each([
      ['a monotonic value', (content: number) => number(7n, content), 'not-higher'],
      ['a unique value', (content: number) => thing(7, content), 'other-content'],
    ])(
      'reserves %s for only one of many concurrent requests with different payloads, and lets that request retry',
      async (_, of, why) => {
        const contents = Array.from({ length: 20 }, (_, i) => i + 1);
        const answers = await Promise.all(contents.map((content) => reserve(of(content))));
        const taken = contents.filter((_, i) => answers[i] === undefined);
        expect(taken).toHaveLength(1);
        expect(answers.find((refusal) => refusal !== undefined)).toEqual({ claim: 0, why });
        expect(await reserve(of(taken[0]!))).toBeUndefined();
        // The value is free only after both releases, because the other request may have been signed.
        await giveBack(of(taken[0]!));
        expect(await reserve(of(99))).toEqual({ claim: 0, why });
        await giveBack(of(taken[0]!));
        expect(await reserve(of(99))).toBeUndefined();
      },
    );

    it('reserves several guard values atomically', async () => {
      await reserve(thing(1));
      expect(await reserve(number(5n, 2), thing(1, 2))).toEqual({ claim: 1, why: 'other-content' });
      expect(await reserve(number(5n, 3))).toBeUndefined();
    });

    it('a guard that requires increasing values compares a new value with the highest reserved one, ignoring cancelled reservations', async () => {
      for (const value of [5n, 6n, 8n]) await reserve(number(value));
      await Promise.all([giveBack(number(8n)), giveBack(number(6n))]);
      expect(await reserve(number(5n, 2))).toEqual({ claim: 0, why: 'not-higher' });
      expect(await reserve(number(6n, 2))).toBeUndefined();
    });

    it('limits the number of unique values', async () => {
      for (const name of [1, 2]) await reserve(thing(name));
      expect(await reserve(thing(3))).toEqual({ claim: 0, why: 'too-many-values' });
      await giveBack(thing(2));
      expect(await reserve(thing(3))).toBeUndefined();
    });

    it("keeps a value reserved if the store's response to the reservation is lost", async () => {
      const deaf = awkward(state, { isLost: () => true });
      await expect(deaf.reserve([thing(1)], [])).rejects.toThrow(AnswerLost);
      expect(await reserve(thing(1, 2))).toEqual({ claim: 0, why: 'other-content' });
    });

    it('restores missing values from the audit log, and rejects their reuse', async () => {
      await reserve(number(7n));
      const guards = [
        { kind: 'monotonic', guard: 'seq', value: 7n },
        { kind: 'unique', guard: 'subject', hash: contentOf(1) },
      ] as const;
      expect(await rows.lacking([{ key: 'k', guards }])).toEqual([1]);
      await rows.add([{ key: 'k', guards }]);
      await rows.absorb([], 12);
      expect(await rows.progress()).toBe(12);
      expect(await reserve(thing(1))).toEqual({ claim: 0, why: 'other-content' });
      expect(await rows.heads()).toEqual([
        { guard: 'seq', key: 'k', kind: 'monotonic', count: 0, highest: 7n },
        { guard: 'subject', key: 'k', kind: 'unique', count: 1, highest: undefined },
      ]);
    });
  });
}
