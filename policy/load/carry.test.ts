import { describe, expect, it, vi } from 'vitest';
import { diffPolicies } from '../diff/diff.ts';
import { diffLines } from '../diff/format-diff.ts';
import { type CarryPlan, planCarry } from './carry.ts';
import { readActivePolicy, readPolicyChange } from './change.ts';
import * as Requests from './count-requests.ts';
import type { CountHistory } from './counts.ts';

const NOW = Date.parse('2027-03-10T12:00:00Z');
const A = 'spiffe://example.org/a';
const B = 'spiffe://example.org/b';
const LIFE = { max: 5, per: 'life', by: 'key' };
const MONTH = { max: 5, per: 'month', zone: 'UTC', by: 'key' };
const ONCE = { unique: 'request.jwt.payout' };
const life = (owner: string, by = 'key') => `${owner}/${by}/calls/life/smooth`;

const rule = (id: string, more: object = {}) => ({
  id,
  workloads: [A],
  keys: ['k'],
  operations: ['sign-jwt'],
  ...more,
});
const limited = (id: string, limit: object | string, more = {}) => rule(id, { limits: [limit], ...more });
const guarded = (id: string, guard: object, more = {}) => rule(id, { guards: [guard], ...more });
const text = (rules: object[], more = {}) => JSON.stringify({ version: 1, rules, ...more });
const one = (only: object) => text([only]);
const guesses = (...entries: object[]) =>
  text([], { keys: entries.map((entry) => ({ id: 'e', keys: ['k'], maxDecryptions: 3, ...entry })) });

function load(policy: string) {
  const active = readActivePolicy(Buffer.from(policy), {});
  expect(active.loaded.issues).toEqual([]);
  return active;
}

/** Makes the changes in turn, with a broker's history, and returns the plan of the last. The others must be accepted. */
function edit(first: string, ...next: string[]): CarryPlan {
  return editWith({}, first, ...next);
}

function editWith({ frozenRules = [] as string[], gapMs = 0 }, first: string, ...next: string[]): CarryPlan {
  let countHistory: CountHistory = { links: [], retired: [], frozenRules };
  let now = NOW;
  let before = first;
  let plan: CarryPlan | undefined;
  for (const after of next) {
    expect(plan?.refusals ?? []).toEqual([]);
    plan = planCarry(load(before).loaded, load(after).loaded, { countHistory, now });
    now += gapMs;
    countHistory = {
      frozenRules,
      links: [...countHistory.links, ...plan.links].filter(({ until }) => until > now),
      retired: [...countHistory.retired, ...plan.retired],
    };
    before = after;
  }
  if (plan === undefined) throw new RangeError('no change');
  return plan;
}

function keptBy(id: string, { links, refusals }: CarryPlan): string[] {
  expect(refusals).toEqual([]);
  return [...new Set(links.filter(({ to }) => to === id).map(({ from }) => from))].sort();
}

const messages = ({ refusals }: CarryPlan): string[] => refusals.map(({ message }) => message);
const UNTOUCHED = { links: [], kept: [], afresh: [], refusals: [] };

describe('an edit that keeps a count', () => {
  it('links a renamed rule both ways, for members that still enforce the old policy', () => {
    const plan = edit(one(limited('r', LIFE)), one(limited('s', { ...LIFE, max: 9 })));
    expect([keptBy(life('s'), plan), keptBy(life('r'), plan)]).toEqual([[life('r')], [life('s')]]);
    expect(plan.kept).toEqual(['the limit of the rule `s` keeps the count of the limit of the rule `r`']);
  });

  it.each([
    ['a respelt zone', limited('r', MONTH), limited('r', { ...MONTH, zone: 'Etc/UTC' })],
    ['another `window`', limited('r', LIFE), limited('r', { ...LIFE, window: 'fixed' })],
    ['a reformatted guard', guarded('r', ONCE), guarded('r', { unique: '( request . jwt.payout )' })],
    ['a renamed guard', guarded('r', ONCE), guarded('s', ONCE)],
    ['a claim in brackets', guarded('r', ONCE), guarded('r', { unique: 'request.jwt["payout"]' })],
    [
      "a key's budget under a new rule for another workload",
      limited('r', LIFE),
      limited('s', LIFE, { workloads: [B] }),
    ],
    [
      'a renamed rule for `random`',
      ...['r', 's'].map((id) =>
        limited(id, { ...LIFE, by: 'workload' }, { keys: undefined, operations: ['random'] }),
      ),
    ],
  ])('carries %s', (_name, before = {}, after = {}) => {
    const plan = edit(one(before), one(after));
    expect(plan).toMatchObject({
      refusals: [],
      links: [{}, {}],
      kept: [expect.stringContaining(' keeps ')],
    });
  });

  it('adds up the limits of two rules that become one named limit, and keeps both under a new name', () => {
    const inline = text([limited('r', LIFE), limited('s', LIFE, { workloads: [B] })]);
    const named = (name: string) =>
      text([limited('r', name), limited('s', name, { workloads: [B] })], { limits: { [name]: LIFE } });
    expect(keptBy(life('limit:l'), edit(inline, named('l')))).toEqual([life('r'), life('s')]);
    expect(keptBy(life('limit:m'), edit(inline, named('l'), named('m')))).toEqual([
      life('limit:l'),
      life('r'),
      life('s'),
    ]);
    // After a rollback the two rules count apart again.
    expect(keptBy(life('r'), edit(inline, named('l'), inline))).toEqual([life('limit:l')]);
  });

  it.each([
    ['workloads', {}, { workloads: [B] }, { workloads: [A, B] }],
    ['conditions', { when: 'request.bytes < 9' }, { when: 'request.bytes >= 9' }, {}],
  ])('adds the count of a rule that is merged into another, by %s', (_name, first, second, both) => {
    const before = text([limited('r', LIFE, first), limited('s', LIFE, second)]);
    expect(keptBy(life('r'), edit(before, one(limited('r', LIFE, both))))).toEqual([life('s')]);
  });

  it('lets a workload take its own count and the guards into a rule of its own, in one change or two', () => {
    const terms = { limits: [{ ...LIFE, by: 'workload' }], guards: [ONCE] };
    const whole = one(rule('r', { ...terms, workloads: [A, B] }));
    const split = text([rule('r', terms), rule('s', { ...terms, workloads: [B] })]);
    for (const plan of [edit(whole, split), edit(whole, one(rule('r', terms)), split)]) {
      expect(keptBy(life('s', 'workload'), plan)).toEqual([life('r', 'workload')]);
      expect(keptBy('s/unique/request.jwt.payout', plan)).toEqual(['r/unique/request.jwt.payout']);
    }
  });

  it('finds a rule that an earlier change removed', () => {
    expect(keptBy(life('s'), edit(one(limited('r', LIFE)), text([]), one(limited('s', LIFE))))).toEqual([
      life('r'),
    ]);
  });

  it('keeps all that a removed limit had taken over, also from rules that do not return', () => {
    const shared = { ...LIFE, by: 'rule' };
    const rules = (limit: object | string) => [limited('r', limit), limited('s', limit, { workloads: [B] })];
    const merged = text(rules('l'), { limits: { l: shared } });
    const plan = edit(text(rules(shared)), merged, text([]), one(limited('back', shared)));
    expect(keptBy(life('back', 'rule'), plan)).toEqual(['limit:l', 'r', 's'].map((id) => life(id, 'rule')));
  });

  it.each([
    ['a named limit', 'limits', LIFE, 'l', life('limit:l'), life('r')],
    [
      'a respelt guard',
      'guards',
      ONCE,
      { unique: '(request.jwt.payout)' },
      'r/unique/(request.jwt.payout)',
      'r/unique/request.jwt.payout',
    ],
  ])(
    'carries to %s that one change adds before the next removes the first',
    (_name, list, old, added, to, from) => {
      const listing = (...items: unknown[]) =>
        text([rule('r', { [list]: items })], items.includes('l') ? { limits: { l: LIFE } } : {});
      expect(edit(listing(old), listing(old, added))).toMatchObject(UNTOUCHED);
      expect(keptBy(to, edit(listing(old), listing(old, added), listing(added)))).toEqual([from]);
      // In these cases, the one that stays has counted every use itself.
      expect(edit(listing(old), listing(old, added), listing(old))).toMatchObject(UNTOUCHED);
      expect(edit(listing(old, added), listing(added))).toMatchObject(UNTOUCHED);
    },
  );

  it('follows a delegating workload that is renamed with its rule', () => {
    const each = { ...LIFE, by: 'subject' };
    const subjects = ['spiffe://example.org/user/*'];
    const plan = edit(
      one(limited('r', each, { subjects })),
      one(limited('s', each, { subjects, workloads: [B] })),
    );
    expect(keptBy(life('s', 'subject'), plan)).toEqual([life('r', 'subject')]);
  });

  it('keeps the lock of a renamed entry with `maxDecryptions`', () => {
    expect(keptBy('f/1', edit(guesses({}), guesses({ id: 'f' })))).toEqual(['e/1']);
  });

  it("follows a rule into a tenant's file, and does not tell the tenant its old name", () => {
    const tenants = [{ id: 't', prefix: 'k', owners: ['spiffe://example.org/owner'], workloads: [A] }];
    const policy = (platform: object[], own: object[]) =>
      `${text(platform, { tenants })}\n--- # tenant t\n${text(own)}\n`;
    const [secret, own] = ['secret', 't.r'].map((id) => [limited(id, LIFE)]) as [object[], object[]];
    const moved = policy([], own);
    for (const steps of [[moved], [policy([], []), moved], [policy(secret, own), moved]]) {
      const plan = edit(policy(secret, []), ...steps);
      expect(keptBy(life('t.r'), plan)).toEqual([life('secret')]);
      expect(plan.kept.join()).not.toContain('secret');
    }
  });
});

describe('an edit that would lose a count', () => {
  it.each([{ per: 'week' }, { zone: 'Asia/Tokyo' }, { by: 'rule' }, { unit: 'bytes' }])(
    'is refused for %j, also under a new name and in two changes, until the epoch is raised',
    (change) => {
      const before = one(limited('r', MONTH));
      const changed = (id: string, more = {}) => one(limited(id, { ...MONTH, ...change, ...more }));
      const message = /write `by: key, unit: calls, per: month, zone: UTC`; to start afresh, set `epoch: 2`/;
      for (const steps of [[changed('r')], [changed('s')], [text([]), changed('r')]]) {
        expect(messages(edit(before, ...steps))).toEqual([expect.stringMatching(message)]);
      }
      expect(edit(before, changed('r', { epoch: 2 }))).toMatchObject({
        ...UNTOUCHED,
        afresh: ['the limit of the rule `r` starts afresh in epoch 2, without its count'],
      });
      expect(messages(edit(before, changed('r', { epoch: 2 }), one(limited('s', MONTH))))).toEqual([
        expect.stringContaining('`epoch: 3`'),
      ]);
    },
  );

  it.each([{ unique: 'request.jwt.jti' }, { monotonic: ONCE.unique }])(
    'is refused for the guard %j',
    (guard) => {
      const plan = edit(one(guarded('r', ONCE)), one(guarded('r', guard)));
      expect(messages(plan)).toEqual([expect.stringContaining('write `unique: request.jwt.payout`')]);
    },
  );

  it.each([
    ['workloads', { workloads: [A, B] }, {}, { workloads: [B] }],
    ['dates', {}, { 'not-before': '2027-04-01T00:00:00Z' }, { 'not-after': '2027-04-01T00:00:00Z' }],
  ])('is refused if a split by %s gives one key a second counter', (_name, whole, rest, part) => {
    const plan = edit(
      one(limited('r', LIFE, whole)),
      text([limited('r', LIFE, rest), limited('s', LIFE, part)]),
    );
    expect(messages(plan)).toEqual([expect.stringContaining('move the limit to the top-level `limits`')]);
  });

  it('is refused if an old name returns while its count is still kept', () => {
    const both = text([limited('s', LIFE), limited('r', LIFE, { workloads: [B] })]);
    expect(edit(one(limited('r', LIFE)), one(limited('s', LIFE)), both).refusals).toMatchObject([
      { path: ['rules', 1, 'limits', 0] },
    ]);
  });

  it.each([
    ['workloads', { workloads: [A] }, { workloads: [B] }],
    ['conditions', { when: 'request.bytes < 9' }, { when: 'request.bytes >= 9' }],
  ])('is refused if two rules with different %s swap their names', (_name, first, second) => {
    const named = (a: string, b: string) => text([limited(a, LIFE, first), limited(b, LIFE, second)]);
    expect(edit(named('r', 's'), named('s', 'r')).refusals).toHaveLength(2);
  });

  it('is refused if a guard leaves a frozen rule, whose history a restore may have cut short', () => {
    const before = one(guarded('r', ONCE));
    const after = one(guarded('s', ONCE));
    for (const steps of [[after], [text([]), after]]) {
      expect(messages(editWith({ frozenRules: ['r'] }, before, ...steps))).toEqual([
        expect.stringMatching(/unfreeze that rule, or freeze `s` too; to start afresh, set `epoch: 2`/),
      ]);
    }
    for (const accepted of [
      editWith({ frozenRules: ['r', 's'] }, before, after),
      editWith({ frozenRules: ['r'] }, before, one(guarded('s', { ...ONCE, epoch: 2 }))),
      editWith({ frozenRules: ['r'] }, one(limited('r', LIFE)), one(limited('s', LIFE))),
    ]) {
      expect(accepted.refusals).toEqual([]);
    }
  });

  it('is refused if a limit returns beside the one that keeps its count, which would count each use twice', () => {
    const listing = (...limits: unknown[]) => text([rule('r', { limits })], { limits: { l: LIFE } });
    expect(edit(one(limited('r', LIFE)), listing('l'), listing('l', LIFE)).refusals).toHaveLength(1);
  });

  it('is refused if a key gets another `decryptionEpoch` that was not raised for it', () => {
    const second = { id: 'f', keys: ['other'], decryptionEpoch: 2 };
    const plans = [
      edit(guesses({ decryptionEpoch: 2 }), guesses({ id: 'f' })),
      edit(guesses({}, second), guesses({ ...second, keys: ['k', 'other'] })),
    ];
    for (const plan of plans)
      expect(messages(plan)).toEqual([expect.stringContaining('`decryptionEpoch: 3`')]);
  });

  it('is an error of the change, at the limit', () => {
    const after = Buffer.from(one(limited('r', MONTH)));
    const { issues } = readPolicyChange(after, load(one(limited('r', LIFE))), {}).loaded;
    expect(issues).toMatchObject([
      { path: 'rules[0].limits[0]', message: expect.stringContaining('`epoch: 2`') },
    ]);
  });
});

describe('a higher epoch', () => {
  const inEpoch = (epoch: number, id = 'r') =>
    one(rule(id, { limits: [{ ...LIFE, epoch }], guards: [{ ...ONCE, epoch }] }));

  it('starts afresh, and the diff says so and shows a gain', () => {
    expect(edit(inEpoch(1), inEpoch(2))).toMatchObject({ links: [], refusals: [] });
    const result = diffPolicies(Buffer.from(inEpoch(1)), Buffer.from(inEpoch(2)));
    expect(result.ok && diffLines(result.diff)).toEqual(
      expect.arrayContaining([
        expect.stringContaining('gains wider'),
        'the limit of the rule `r` starts afresh in epoch 2, without its count',
        'the guard of the rule `r` starts afresh in epoch 2, without its history',
      ]),
    );
  });

  it('is reported if its rule takes over the requests of a removed rule', () => {
    const fresh = (...workloads: string[]) => limited('r', { ...LIFE, epoch: 2 }, { workloads });
    const both = text([fresh(A), limited('s', LIFE, { workloads: [B] })]);
    expect(edit(both, one(fresh(A)), one(fresh(A, B))).afresh).toEqual([
      'the limit of the rule `r` starts afresh in epoch 2, without the count of the limit of the rule `s`',
    ]);
    expect(edit(inEpoch(1), inEpoch(2), inEpoch(2, 's')).afresh).toEqual([]);
  });

  it('is not undone by a later rename, and a rollback keeps its uses', () => {
    const second = 'r/key/calls#2/life/smooth';
    expect(keptBy(second.replace('r', 's'), edit(inEpoch(1), inEpoch(2), inEpoch(2, 's')))).toEqual([second]);
    expect(keptBy(life('r'), edit(inEpoch(1), inEpoch(2), inEpoch(1)))).toEqual([second]);
  });
});

describe('a rollback', () => {
  const YEAR_MS = 366 * 86_400_000;
  const HOUR = { max: 5, per: '1h', by: 'key' };

  it.each([
    ['`per`', limited('r', HOUR), limited('r', { ...LIFE, epoch: 2 })],
    ['`zone`', limited('r', MONTH), limited('r', { ...MONTH, zone: 'Asia/Tokyo', epoch: 2 })],
    ['a short window', limited('r', { ...HOUR, per: '1s' }), limited('r', LIFE)],
  ])(
    'across a change of %s is accepted, also a year later, and says what it leaves behind',
    (_name, first, second) => {
      for (const gapMs of [0, YEAR_MS]) {
        expect(editWith({ gapMs }, one(first), one(second), one(first))).toMatchObject({
          ...UNTOUCHED,
          afresh: ['the limit of the rule `r` returns to an earlier count, without its present count'],
        });
      }
    },
  );

  it("across a change of a guard's value resumes the earlier history", () => {
    const first = one(guarded('r', ONCE));
    expect(edit(first, one(guarded('r', { unique: 'request.jwt.jti', epoch: 2 })), first)).toMatchObject({
      refusals: [],
      afresh: ['the guard of the rule `r` returns to an earlier history, without its present history'],
    });
  });

  it('across a merge is accepted, and the part keeps the whole count', () => {
    const apart = text([limited('r', LIFE), limited('s', LIFE, { workloads: [B] })]);
    const plan = edit(apart, one(limited('r', LIFE, { workloads: [A, B] })), apart);
    expect(keptBy(life('s'), plan)).toEqual([life('r')]);
  });

  it('does not burden the higher epoch, which stays active if its rollout is aborted', () => {
    const first = one(limited('r', LIFE));
    const plan = edit(first, one(limited('r', { ...LIFE, epoch: 2 })), first);
    expect(keptBy('r/key/calls#2/life/smooth', plan)).toEqual([]);
  });
});

it('renames 500 rules with wildcards without comparing each with all others', () => {
  const COUNT = 500;
  const named = (prefix: string) =>
    load(
      text(
        Array.from({ length: COUNT }, (_, i) =>
          limited(`${prefix}${i}`, LIFE, {
            workloads: [`spiffe://example.org/ns/*/sa/w${i}`],
            keys: [`k${i}/*`],
          }),
        ),
      ),
    ).loaded;
  const before = named('r');
  const after = named('s');
  using compared = vi.spyOn(Requests, 'shareUncovered');
  expect(planCarry(before, after).links).toHaveLength(2 * COUNT);
  expect(compared.mock.calls.length).toBeLessThan(20 * COUNT);
});

describe('a harmless edit', () => {
  const SECOND = { max: 5, per: '1s', by: 'key' };
  const pair = (bound: number) =>
    text([
      limited('r', LIFE, { when: `request.bytes < ${bound}` }),
      limited('s', LIFE, { when: `request.bytes >= ${bound}` }),
    ]);

  it.each([
    ['another `max`', one(limited('r', LIFE)), one(limited('r', { ...LIFE, max: 9 }))],
    [
      'another order',
      ...[
        [LIFE, MONTH],
        [MONTH, LIFE],
      ].map((limits) => one(rule('r', { limits }))),
    ],
    ['a further limit', one(limited('r', LIFE)), one(rule('r', { limits: [LIFE, MONTH] }))],
    [
      'another period for a short window',
      one(limited('r', SECOND)),
      one(limited('r', { ...SECOND, per: '1h' })),
    ],
    ['a rule for another key', one(limited('r', LIFE)), one(limited('s', MONTH, { keys: ['other'] }))],
    [
      'a rule beside an unchanged one',
      one(limited('r', LIFE)),
      text([limited('r', LIFE), limited('s', LIFE, { workloads: [B] })]),
    ],
    ['a moved threshold between two rules', pair(9), pair(99)],
    ['a rule that returns under its name', one(limited('r', LIFE)), text([]), one(limited('r', LIFE))],
    [
      'a further limit after a fresh start',
      one(limited('r', LIFE)),
      one(limited('r', { ...MONTH, epoch: 2 })),
      one(
        rule('r', {
          limits: [
            { ...MONTH, epoch: 2 },
            { ...SECOND, per: '1h' },
          ],
        }),
      ),
    ],
  ])('passes without a link: %s', (_name, first = '', ...next) => {
    expect(edit(first, ...next)).toMatchObject(UNTOUCHED);
  });

  it('needs no upgraded cluster to rename a short window, which still keeps its count', () => {
    expect(edit(one(limited('r', SECOND)), one(limited('s', SECOND)))).toMatchObject({
      needsLinks: false,
      links: [{}, {}],
    });
    expect(edit(one(limited('r', LIFE)), one(limited('s', LIFE))).needsLinks).toBe(true);
  });
});
