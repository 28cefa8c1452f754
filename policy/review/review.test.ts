import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { compileLoadedPolicy } from '../decide/compile.ts';
import type { KeyUseQuery } from '../decision.ts';
import { loadPolicy } from '../load/load.ts';
import { PolicyReplayer } from '../replay/replay-player.ts';
import { AccessModel } from './access-model.ts';
import { reviewAccess } from './access-review.ts';
import { maxUseOfPermission } from './blast-radius.ts';
import { Permissions } from './permissions.ts';
import { withoutSchedules } from './without-schedules.ts';

const API = 'spiffe://example.org/api';
const IDLE = 'spiffe://example.org/idle';
const NOON = Date.parse('2026-03-02T12:00:00Z');
const MINUTE = 60_000;
const HOUR = { from: NOON, to: NOON + 60 * MINUTE };
const ABILITIES = ['a', 'b'].flatMap((key) =>
  ['sign', 'verify', 'sign-jwt'].map((operation) => ({
    key,
    operation,
    algorithms: ['RS256', 'PS256'],
    rawSigning: key === 'b',
  })),
);

const policyOf = (...rules: object[]) =>
  loadPolicy(
    Buffer.from(
      JSON.stringify({
        version: 1,
        rules: rules.map((more, i) => ({
          id: `r${i}`,
          workloads: [API],
          keys: ['a'],
          operations: ['sign'],
          ...more,
        })),
      }),
    ),
    {},
  );
const reaches = (...rules: object[]) =>
  [...new Permissions(policyOf(...rules), ABILITIES).of(API)].map((one) => maxUseOfPermission(one, HOUR));
const between = (from: string, to: string) => ({ windows: [{ from, to, zone: 'UTC' }] });
const asked = (now: number): KeyUseQuery => ({
  spiffeId: API,
  key: 'a',
  operation: 'sign',
  algorithm: 'RS256',
  decisionInputs: {
    now,
    clockDoubtMs: 0,
    bytes: 1,
    content: 'message',
    version: 0,
    evidence: [],
    peerAddress: '',
  },
});

describe('the maximum key use available to a compromised workload', () => {
  it('omits a key that a deny rule blocks entirely, but includes a key for which only one algorithm is denied', () => {
    expect(reaches({ keys: ['*'] }, { effect: 'deny' })).toMatchObject([{ key: 'b', maxCalls: undefined }]);
    expect(reaches({}, { effect: 'deny', algorithms: ['RS256'] })).toMatchObject([{ key: 'a' }]);
  });

  it('includes raw signing with a `sign-jwt` key only if that key has raw signing enabled', () => {
    expect(
      reaches({ keys: ['*'], operations: ['sign', 'sign-jwt'] }).map(
        ({ key, operation }) => `${operation} ${key}`,
      ),
    ).toEqual(['sign-jwt a', 'sign b', 'sign-jwt b']);
  });

  it("counts only the time when a rule's window is open, and assumes that a conditional deny rule does not apply", () => {
    const rule = { ...between('12:30', '18:00'), limits: [{ max: 10, per: '1m', by: 'key' }] };
    const deny = { effect: 'deny', ...between('12:50', '14:00') };
    expect(reaches(rule, deny)).toMatchObject([{ openMs: 20 * MINUTE, maxCalls: 200, terms: [] }]);
    expect(reaches(rule, { ...deny, when: 'request.bytes > 9' })).toMatchObject([
      { maxCalls: 300, terms: ['unless r1 denies it'] },
    ]);
    expect(reaches(between('13:00', '14:00'))).toMatchObject([{ openMs: 0, maxCalls: 0 }]);
  });

  it("is reported as unlimited if the rule's only limit is a dry run or applies separately to each subject", () => {
    const limits = [{ max: 1, per: '1d', by: 'key' }];
    expect(
      reaches({ ...between('13:00', '14:00'), limits, mode: 'observe', until: '2026-03-02T12:10:00Z' }),
    ).toMatchObject([{ openMs: 10 * MINUTE, maxCalls: undefined }]);
    expect(reaches({ limits: [{ ...limits[0], by: 'subject' }] })).toMatchObject([
      { maxCalls: undefined, terms: ['1 calls for each subject'] },
    ]);
  });

  it('gains nothing from a dry run beside an enforced rule, and is then held to its terms', () => {
    const limits = [{ max: 1, per: '1d', by: 'key' }];
    const [, trial] = reaches({ limits }, { mode: 'observe', until: '2036-01-01T00:00:00Z' });
    expect(trial).toMatchObject({
      openMs: 0,
      maxCalls: 0,
      terms: [expect.stringContaining('the terms of r0')],
    });
  });

  it('the reported maximum is never below the number of requests allowed to a simulated attacker who exhausts every limit', async () => {
    const limit = fc.record({
      max: fc.integer({ min: 5, max: 120 }),
      per: fc.constantFrom('7m', '30m', '1h', '1d'),
      by: fc.constant('key'),
    });
    const shape = fc.constantFrom({}, { window: 'fixed' }, { burst: 3 }, { per: 'life' });
    await fc.assert(
      fc.property(limit, shape, fc.integer({ min: 10, max: 59 }), (some, more, minute) => {
        const rules = [
          { limits: [{ ...some, ...more }] },
          { effect: 'deny', ...between(`12:${minute}`, '13:00') },
        ];
        const player = new PolicyReplayer(compileLoadedPolicy(policyOf(...rules), ''));
        player.play(asked(NOON - 5 * MINUTE));
        let taken = 0;
        for (let now = HOUR.from; now < HOUR.to; now += 20_000)
          while (player.play(asked(now)).effect === 'allow') taken++;
        expect(taken).toBeGreaterThan(0);
        expect(taken).toBeLessThanOrEqual(reaches(...rules)[0]!.maxCalls!);
      }),
    );
  });
});

it('an access review groups permissions into used, unused, used but no longer granted, and those whose use is not recorded', () => {
  const policy = policyOf(
    { workloads: ['spiffe://example.org/*'] },
    { workloads: [IDLE], keys: ['b'] },
    { operations: ['verify'] },
    { keys: ['b'], 'not-after': '2026-03-02T00:00:00Z' },
  );
  const use = { workload: API, key: 'a', operation: 'sign', uses: 2, lastUsed: '2026-03-01' };
  const usage = [use, use, { ...use, key: 'b' }, { ...use, workload: IDLE, uses: 0, lastUsed: '2025-01-01' }];
  expect(
    reviewAccess(new AccessModel(policy, { abilities: ABILITIES, frozen: [], now: NOON }), {
      workloads: [API],
      usage,
      rules: new Map([['r0', use]]),
    }),
  ).toMatchObject({
    unusedRules: [{ rule: 'r1', lastUsed: '' }],
    unused: [
      { workload: IDLE, key: 'b', lastUsed: '' },
      { workload: IDLE, key: 'a', lastUsed: '2025-01-01' },
    ],
    used: [{ workload: API, key: 'a', uses: 4, rules: ['r0'] }],
    withdrawn: [{ workload: API, key: 'b' }],
    unrecorded: [{ operation: 'verify' }],
    wildcards: [{ rule: 'r0', known: 2 }],
  });
});

it.each([
  [
    'allow',
    'an allow rule that took effect today',
    [{ 'not-before': '2026-03-02T00:00:00Z', ...between('01:00', '02:00') }],
  ],
  ['deny', 'an expired allow rule', [{ 'not-after': '2026-03-02T00:00:00Z' }]],
  [
    'deny',
    'a deny rule that took effect today',
    [{}, { effect: 'deny', 'not-before': '2026-03-02T00:00:00Z' }],
  ],
  ['allow', 'a deny rule about the time of day', [{ effect: 'deny', ...between('11:00', '13:00') }, {}]],
  [
    'deny',
    'a dry-run rule whose condition is false',
    [{ when: 'request.bytes > 9', mode: 'observe', until: '2026-03-03T00:00:00Z' }],
  ],
])(
  "if rules' start and end dates are judged as of today, the decision on yesterday's signing request is %s under %s",
  (effect, _what, rules) => {
    expect(
      compileLoadedPolicy(withoutSchedules(policyOf(...rules), NOON), '').decide(asked(NOON - 1440 * MINUTE))
        .effect,
    ).toBe(effect);
  },
);
