/** Tests the checker itself: it reports every violation and no false positives. */

import { expect, test } from 'vitest';
import { emptyHistory, type History, type Kind, RULES, type Try, violations } from './history.ts';
import { schedule, zoneSchedule } from './schedule.ts';

let requests = 0;
function signed(kind: Kind, more: Partial<Try> = {}): Try {
  const request = `r${requests++}`;
  return { kind, request, value: 1, origin: 'a', asked: 0, answered: 1, signed: request, ...more };
}
const times = (count: number, kind: Kind, more?: Partial<Try>) =>
  Array.from({ length: count }, () => signed(kind, more));
const use = (number: number, request: string) => ({ approval: 'x', use: number, request });
const voted = new Set(['x']);
const freezes = [{ confirmed: ['a'], from: 10, until: 20 }];
const removals = [{ origin: 'c', at: 10, stoppedAt: 20 }];

test.each<[RegExp, Partial<History>]>([
  [/budget 1 of 12 was used 13 times/, { tries: times(RULES.budget + 1, 'budget') }],
  [/unique value 1/, { tries: times(2, 'unique') }],
  [/monotonic value 1/, { tries: times(2, 'monotonic') }],
  [
    /1 was signed after 2/,
    { tries: [signed('monotonic', { value: 2 }), signed('monotonic', { asked: 2, answered: 3 })] },
  ],
  [/more than one content/, { tries: times(2, 'budget', { request: 'same' }) }],
  [/served more than one request/, { voted, approvalUses: [use(1, 'one'), use(1, 'other')] }],
  [/took more than one use/, { voted, approvalUses: [use(1, 'one'), use(2, 'one')] }],
  [/more than was agreed/, { voted, approvalUses: [use(RULES.uses + 1, 'one')] }],
  [/had no vote/, { approvalUses: [use(1, 'one')] }],
  [/no log cites/, { tries: [signed('approved')] }],
  [
    /small limit .* admitted 7/,
    {
      tries: [
        ...times(3, 'small', { asked: 1500, answered: 1501 }),
        ...times(4, 'small', { asked: 3400, answered: 3401 }),
      ],
    },
  ],
  [/leased limit/, { tries: times(RULES.leased.max + 1, 'leased') }],
  [/freeze it had confirmed/, { freezes, tries: [signed('plain', { asked: 11, answered: 12 })] }],
  [/kind budget after its removal/, { removals, tries: [signed('budget', { origin: 'c', asked: 11 })] }],
  [/kind plain after its removal/, { removals, tries: [signed('plain', { origin: 'c', asked: 21 })] }],
])('the cluster history checker reports the invariant violation %s', (what, history) => {
  expect(violations({ ...emptyHistory(), ...history })).toEqual([expect.stringMatching(what)]);
});

test('the cluster history checker reports no violation for retries, refusals or concurrent requests in either order', () => {
  const tries = [
    ...times(RULES.budget - 1, 'budget'),
    ...times(3, 'budget', { request: 'same', signed: 'same' }),
    ...times(3, 'budget', { signed: undefined }),
    signed('monotonic', { value: 2 }),
    signed('monotonic', { answered: 3 }),
    ...times(RULES.small.max, 'small'),
    signed('small', { answered: RULES.small.perMs }),
    signed('plain', { asked: 9, answered: 12 }),
    signed('plain', { asked: 11, answered: 12, origin: 'b' }),
    signed('plain', { asked: 11, answered: 12, origin: 'c' }),
    signed('unique', { asked: 9, answered: 12, origin: 'c' }),
  ];
  const approvalUses = [use(1, 'one'), use(1, 'one')];
  expect(violations({ tries, freezes, voted, approvalUses, removals })).toEqual([]);
});

test('the fault schedule is determined by its seed, and includes every kind of fault within one minute', () => {
  const of = (seed: number) => schedule(seed, 60_000, 3);
  expect(of(7)).toEqual(of(7));
  expect(of(7)).not.toEqual(of(8));
  const { brokers, database } = of(7);
  expect(new Set([...brokers, ...database].map(({ what }) => what))).toEqual(
    new Set(['kill', 'skew', 'cut', 'black hole', 'fail-over', 'restore']),
  );
});

test('two consecutive seeds include every zone fault, and give a member up last', () => {
  const faults = [7, 8].map((seed) => zoneSchedule(seed, 3).map(({ what }) => what));
  expect(new Set(faults.flat())).toEqual(new Set(['replacement', 'crash', 'partition', 'loss']));
  expect(faults.map((round) => round.at(-1))).toEqual(['loss', 'loss']);
});
