/** Tests the checker itself: it reports every violation and no false positives. */

import { expect, test } from 'vitest';
import {
  emptyHistory,
  type History,
  type Kind,
  type LoggedUse,
  REUSE_WINDOWS,
  RULES,
  type Try,
  violations,
} from './history.ts';
import { schedule, zoneSchedule } from './schedule.ts';

let requests = 0;
function signed(kind: Kind, more: Partial<Try> = {}): Try {
  const request = `r${requests++}`;
  return { kind, request, value: 1, origin: 'a', asked: 0, answered: 1, content: request, ...more };
}
const times = (count: number, kind: Kind, more?: Partial<Try>) =>
  Array.from({ length: count }, () => signed(kind, more));
const use = (number: number, request: string) => ({ approval: 'x', use: number, request });
const voted = new Set(['x']);
const freezes = [{ confirmed: ['a'], from: 10, until: 20 }];
const removals = [{ origin: 'c', at: 10, stoppedAt: 20 }];

test.each<[RegExp, Partial<History>]>([
  [/budget 1 allows 12 and released 13 contents/, { tries: times(RULES.budget + 1, 'budget') }],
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
    /small limit .* released 7/,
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
    ...times(3, 'budget', { request: 'same', content: 'same' }),
    ...times(3, 'budget', { content: undefined }),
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
  expect(violations({ ...emptyHistory(), tries, freezes, voted, approvalUses, removals })).toEqual([]);
});

const REUSED = { operation: 'sign-jwt', request: 'same' } as const;
const refused = (kind: Kind, refusal: string, more?: Partial<Try>) =>
  signed(kind, { content: undefined, refusal, performed: 'no', asked: 10, answered: 11, ...more });
const citing = (entry: string, ...marks: string[]) => ({ cites: { entry, marks } });
const logged = (...entries: Partial<LoggedUse>[]) =>
  new Map(
    entries.map((more, i) => [
      `a ${i}`,
      { request: 'same', isResult: true, isCharged: true, marks: [], ...more },
    ]),
  );
const spent = (kind: Kind, used: number, operation?: Try['operation']) => [
  { kind, operation, value: 1, used },
];
const twoContents = (kind: Kind) => [0, 1].map((i) => signed(kind, { ...REUSED, ...citing(`a ${i}`) }));

test.each<[RegExp, Partial<History>]>([
  [/budget 1 of sign-jwt allows 12 and released 13/, { tries: times(RULES.budget + 1, 'budget', REUSED) }],
  [/small limit of sign-jwt .* released 3/, { tries: times(REUSE_WINDOWS.small.max + 1, 'small', REUSED) }],
  [
    /leased limit of sign-jwt .* released 66/,
    { tries: times(REUSE_WINDOWS.leased.max + 1, 'leased', REUSED) },
  ],
  [
    /leased limit of 70 .* released 71/,
    { tries: times(RULES.leased.max + 1, 'leased', { request: 'same' }) },
  ],
  [/unique value 1 of sign-jwt/, { tries: times(2, 'unique', REUSED) }],
  [
    /2 contents for 1 approved uses/,
    { voted, approvalUses: [use(1, 'same')], tries: times(2, 'approved', REUSED) },
  ],
  [
    /2 contents for 1 leased charges/,
    { tries: twoContents('leased'), entries: logged({}, { isCharged: false }) },
  ],
  [
    /2 contents for 1 budget charges/,
    { tries: twoContents('budget'), entries: logged({}, { isCharged: false }) },
  ],
  [/entry a 0 does not describe/, { tries: [signed('plain', citing('a 0'))] }],
  [
    /entry a 0 does not describe/,
    { tries: [signed('plain', citing('a 0'))], entries: logged({ isResult: false }) },
  ],
  [
    /entry a 0 does not describe/,
    {
      tries: [signed('plain', citing('a 0', 'signature', 'serial'))],
      entries: logged({ marks: ['serial'] }),
    },
  ],
  [/1 gave nothing/, { calmFrom: 5, tries: [refused('unapproved', 'BUSY')], spent: spent('unapproved', 1) }],
  [
    /1 gave nothing/,
    { tries: [signed('budget'), refused('budget', 'RATE_LIMITED')], spent: spent('budget', 2) },
  ],
  [
    /1 gave nothing/,
    { tries: times(2, 'budget', { request: 'same', content: 'same' }), spent: spent('budget', 2) },
  ],
  [/1 gave nothing/, { tries: [signed('budget')], spent: spent('budget', 1, 'sign-jwt') }],
  [
    /approved 1 counts 1 uses/,
    { calmFrom: 5, tries: [refused('approved', 'BUSY')], spent: spent('approved', 1) },
  ],
  [
    /unique value 1 is spent, and gave nothing/,
    { calmFrom: 5, tries: [refused('unique', 'BUSY'), refused('unique', 'POLICY_DENIED')] },
  ],
])('the cluster history checker judges what callers received: %s', (what, history) => {
  expect(violations({ ...emptyHistory(), ...history })).toEqual([expect.stringMatching(what)]);
});

test.each<[string, Partial<History>]>([
  ['one content that is returned many times', { tries: times(99, 'small', { ...REUSED, content: 'same' }) }],
  [
    'operations that each use up their own budget',
    {
      tries: [
        ...times(RULES.budget, 'budget', REUSED),
        ...times(RULES.budget, 'budget', { operation: 'mac' }),
      ],
    },
  ],
  ['a second content that is charged', { tries: twoContents('budget'), entries: logged({}, {}) }],
  [
    'a second content with a second approved use',
    { voted, approvalUses: [use(1, 'same'), use(2, 'same')], tries: times(2, 'approved', REUSED) },
  ],
  [
    'a content that an unanswered try paid for in an earlier window',
    {
      tries: [
        refused('small', 'UNREACHABLE', REUSED),
        signed('small', { ...REUSED, asked: 20_000, answered: 20_001 }),
        ...times(2, 'small', { operation: 'sign-jwt', asked: 20_000, answered: 20_001 }),
      ],
    },
  ],
  [
    'a spend by a refusal during the faults',
    { calmFrom: 20, tries: [refused('budget', 'BUSY')], spent: spent('budget', 1) },
  ],
  [
    'a spend by a failure that may have used the key',
    { calmFrom: 5, tries: [refused('budget', 'BUSY', { performed: 'unknown' })], spent: spent('budget', 1) },
  ],
  [
    'two spends by a request whose record expired',
    { tries: times(2, 'budget', { ...REUSED, content: 'same' }), spent: spent('budget', 2, 'sign-jwt') },
  ],
  ['a refused value that was signed', { tries: [signed('unique'), refused('unique', 'POLICY_DENIED')] }],
  [
    'a refused value after the counts were lost',
    { countsLostAt: 5, tries: [refused('unique', 'POLICY_DENIED')] },
  ],
])('the cluster history checker accepts %s', (_, history) => {
  expect(violations({ ...emptyHistory(), ...history })).toEqual([]);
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
