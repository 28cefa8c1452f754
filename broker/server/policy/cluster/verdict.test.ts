import { describe, expect, it } from 'vitest';
import { compilePolicy } from '../../../../policy/decide/compile.ts';
import { policyBytes, rules } from '../../../../test/fakes/policy/rule-lines.ts';
import type { Activation, Stage } from '../../../state/tables/activation-rows.ts';
import { simulateRecentRequests } from './canary.ts';
import { type BrokerStageStatus, judgeRollout, reportOf, type StageReport, type Traffic } from './verdict.ts';

const HOLD = 600_000;
const stageAt = (step: number, brokers: string[], plan: Partial<Stage['plan']> = {}): Stage => ({
  activation: { id: 'x', origin: 'b' } as Activation,
  plan: { steps: [1], holdMs: HOLD, minRequests: 100, expectsDenials: false, ...plan },
  step,
  brokers,
  since: '',
  finding: '',
});

function seen(
  origin: string,
  counted: Partial<Traffic> & { ms?: number } = {},
  more: Partial<StageReport> = {},
): BrokerStageStatus {
  const { requests = 1000, denied = 0, failed = 0, ms = 2 } = counted;
  const served = requests - denied - failed;
  const traffic = { requests, denied, failed, served, logMs: served * Math.log1p(ms) };
  const foreseen = { requests: 1000, denied: 0, nowDenied: 0, unjudged: 0 };
  return { origin, isGone: false, report: { id: 'x', step: 1, heldMs: HOLD, foreseen, traffic, ...more } };
}
const gone = (origin: string): BrokerStageStatus => ({ ...seen(origin), isGone: true });
const mute = (origin: string): BrokerStageStatus => ({ origin, isGone: false, report: undefined });
const refusing = { foreseen: { requests: 1000, denied: 200, nowDenied: 200, unjudged: 0 } };

describe('the decision to start a staged policy rollout', () => {
  const stage = stageAt(0, []);

  it('waits for all live brokers to load the policy, and applies it first at the broker that began the rollout', () => {
    expect(judgeRollout(stage, [seen('a'), seen('b'), mute('c')], 0)).toMatchObject({ is: 'wait' });
    expect(judgeRollout(stage, [seen('a'), seen('b'), mute('c')], 120_001)).toMatchObject({ is: 'back' });
    expect(judgeRollout(stage, [seen('a'), seen('b'), gone('c')], 0)).toMatchObject({
      is: 'next',
      brokers: ['b'],
    });
    expect(judgeRollout(stage, [seen('a'), gone('b'), seen('c')], 0)).toMatchObject({
      is: 'next',
      brokers: ['a'],
    });
    expect(judgeRollout(stage, [seen('a'), gone('b')], 0)).toMatchObject({ is: 'back' });
  });

  it("rolls back if the new policy would deny a broker's recent requests, unless the rollout is set to expect denials", () => {
    const brokers = [seen('a', {}, refusing), seen('b')];
    expect(judgeRollout(stage, brokers, 0).why).toContain('a simulation at a denies 200 of its last 1000');
    expect(judgeRollout(stageAt(0, [], { expectsDenials: true }), brokers, 0)).toMatchObject({ is: 'next' });
  });
});

describe('the decision to advance or roll back a staged policy rollout', () => {
  const stage = stageAt(1, ['b'], { expectsDenials: true });
  const early = { heldMs: 1 };

  it.each<[string, BrokerStageStatus, BrokerStageStatus, string, string]>([
    [
      'completes if the canary matches the other brokers',
      seen('b'),
      seen('a'),
      'all',
      '0 of 1000 requests denied at b, 0 of 1000 at the others',
    ],
    ['waits until the hold time has passed', seen('b', {}, early), seen('a'), 'wait', 'held at b for 10m'],
    [
      'waits until the canary enforces the policy',
      seen('b', {}, { step: 0 }),
      seen('a'),
      'wait',
      'b does not enforce the policy yet',
    ],
    [
      'rolls back on excess denials',
      seen('b', { denied: 50 }, early),
      seen('a'),
      'back',
      '50 of 1000 requests denied',
    ],
    [
      'keeps waiting after only two denials',
      seen('b', { requests: 2, denied: 2 }, early),
      seen('a'),
      'wait',
      'held',
    ],
    [
      'tolerates random variation in denials',
      seen('b', { denied: 125 }),
      seen('a', { denied: 100 }),
      'all',
      '125',
    ],
    [
      'tolerates denials that the simulation predicted',
      seen('b', { denied: 210 }, refusing),
      seen('a'),
      'all',
      '210',
    ],
    [
      'rolls back on more denials than predicted',
      seen('b', { denied: 300 }, refusing),
      seen('a'),
      'back',
      '200 of 1000 in a simulation',
    ],
    [
      'rolls back on excess errors',
      seen('b', { failed: 50 }, early),
      seen('a'),
      'back',
      '50 of 1000 requests failed',
    ],
    [
      'tolerates errors that all brokers share',
      seen('b', { failed: 500 }),
      seen('a', { failed: 500 }),
      'all',
      '500',
    ],
    [
      'rolls back if the canary is much slower',
      seen('b', { ms: 15 }),
      seen('a'),
      'back',
      '15.0 ms at b, 2.0 ms at the others',
    ],
    ['tolerates a slowdown below the threshold', seen('b', { ms: 13 }), seen('a'), 'all', '13.0 ms'],
    [
      'ignores latency if the other brokers are idle',
      seen('b', { ms: 99 }),
      seen('a', { requests: 0 }),
      'all',
      'too few served',
    ],
    [
      'rolls back on too little traffic',
      seen('b', { requests: 99 }),
      seen('a'),
      'back',
      'too little traffic',
    ],
    ['rolls back if the canary is down', gone('b'), seen('a'), 'back', 'b has stopped or is silent'],
    [
      'rolls back if another broker cannot apply the policy',
      seen('b'),
      seen('a', {}, { fault: 'cannot' }),
      'back',
      'a cannot',
    ],
  ])('%s', (_what, staged, other, is, words) => {
    expect(judgeRollout(stage, [other, staged], HOLD)).toEqual({ is, why: expect.stringContaining(words) });
  });

  it('extends the new policy to more brokers, but keeps one on the old policy for comparison', () => {
    const longer = stageAt(1, ['b'], { steps: [1, 9] });
    expect(
      judgeRollout(
        longer,
        ['a', 'b', 'c'].map((origin) => seen(origin)),
        HOLD,
      ),
    ).toMatchObject({ is: 'next', brokers: ['b', 'a'] });
  });

  it('names the offline brokers that will not enforce the policy when the rollout completes', () => {
    expect(judgeRollout(stage, [seen('a'), seen('b'), gone('c')], HOLD).why).toContain(
      'not active at c until',
    );
  });

  it('ignores malformed reports and reports from another rollout', () => {
    const { report } = seen('a');
    expect(reportOf(report, stage)).toEqual(report);
    for (const said of [null, { ...report, id: 'y' }, { ...report, heldMs: '1' }])
      expect(reportOf(said, stage)).toBeUndefined();
  });
});

describe('a staged policy that reads claims which the entries lack', () => {
  const unjudged = { foreseen: { requests: 1000, denied: 0, nowDenied: 0, unjudged: 900 } };
  const note = expect.stringContaining('the simulation cannot judge 900 of the requests');

  it('goes on to live traffic, and says what the simulation could not judge', () => {
    const brokers = [seen('a'), seen('b', {}, unjudged)];
    expect(judgeRollout(stageAt(0, []), brokers, 0)).toMatchObject({ is: 'next', why: note });
    expect(judgeRollout(stageAt(1, ['b']), brokers, 0).why).toEqual(note);
  });

  it('is rolled back for live denials, unless the rollout expects denials', () => {
    const brokers = [seen('a'), seen('b', { denied: 500 }, unjudged)];
    expect(judgeRollout(stageAt(1, ['b']), brokers, 0).is).toBe('back');
    expect(judgeRollout(stageAt(1, ['b'], { expectsDenials: true }), brokers, 0).is).not.toBe('back');
  });

  it('counts those requests, so that a few denials beside them do not become the expected rate', async () => {
    const subject = 'spiffe://example.org/app';
    const rule = { id: 'signs', workloads: [subject], keys: ['app/jwt'], operations: ['sign-jwt'] };
    const policy = (more: object) =>
      compilePolicy(policyBytes(rules(JSON.stringify({ ...rule, ...more }))), { hash: 'h' });
    const typed = { type: 'jwt', facts: { '*': '~o' }, withheld: true };
    const inputs = { at: 0, bytes: 1, content: 'typed', evidence: [], peer: '', typed };
    const time = new Date().toISOString();
    const allowed = { kind: 'key-use', time, subject, operation: 'sign-jwt', key: 'app/jwt', inputs };
    const denied = { ...allowed, decision: 'deny', reason: 'POLICY_DENIED' };
    const entries = [{ ...allowed, decision: 'allow' }, denied, { ...denied, key: 'app/other' }];
    async function* read() {
      yield* entries.map((entry, leaf) => ({ leafIndex: leaf, entry: { ...entry, leaf } as never }));
    }
    const policies = { active: policy({}), staged: policy({ when: 'request.jwt.scope == "pay"' }) };
    const audit = { size: entries.length, reader: { read } as never };
    expect(await simulateRecentRequests(audit, policies, new AbortController().signal)).toEqual({
      requests: 3,
      denied: 2,
      nowDenied: 0,
      unjudged: 2,
    });
  });
});
