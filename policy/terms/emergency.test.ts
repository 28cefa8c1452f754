import { describe, expect, it } from 'vitest';
import { GROUPS, PEOPLE, QUORUM } from '../../test/fakes/approvals/quorum-policy.ts';
import { compilePolicy } from '../decide/compile.ts';
import { diffPolicies } from '../diff/diff.ts';
import { diffLines } from '../diff/format-diff.ts';
import { possibleGain } from '../diff/restrictive-change.ts';
import { checkPolicy } from '../load/check.ts';
import { readPolicyText } from '../load/policy-text.ts';
import { PolicyReplayer } from '../replay/replay-player.ts';
import { maxUseOfPermission } from '../review/blast-radius.ts';
import { Permissions } from '../review/permissions.ts';

const CALLER = 'spiffe://example.org/w';
const SUBJECT = 'spiffe://example.org/user';
const MONDAY = Date.parse('2027-03-01T12:00Z');
const TUESDAY = Date.parse('2027-03-02T12:00Z');
const on = (days: string) => ({ windows: [{ days, zone: 'UTC' }] });
const PLAIN = { id: 'plain', workloads: [CALLER], keys: ['k'], operations: ['sign'] };
const URGENT = { ...PLAIN, id: 'break-glass', emergency: true };
const FIRM = { ...PLAIN, id: 'freeze', effect: 'deny', ...on('mon') };
const YIELDING = { ...FIRM, 'except-emergency': true };
const ASKING = { isEmergency: true, context: { reason: 'outage' } };
const DELEGATED = {
  attested: { evidence: [], onBehalfOf: { subject: SUBJECT, priorActors: [], evidence: { kind: 'oidc' } } },
};

const file = (rules: object[]) =>
  Buffer.from(JSON.stringify({ version: 1, approvers: PEOPLE, groups: GROUPS, rules }));
const compile = (rules: object[]) => compilePolicy(file(rules), { hash: '' });
const query = (inputs: object, operation = 'sign') => ({
  spiffeId: CALLER,
  key: 'k',
  operation,
  algorithm: '',
  decisionInputs: {
    now: MONDAY,
    clockDoubtMs: 0,
    bytes: 1,
    content: 'message',
    version: 0,
    evidence: [],
    peerAddress: '',
    ...inputs,
  },
});
const decide = (rules: object[], inputs = {}) => compile(rules).decide(query(inputs));

describe('an emergency rule', () => {
  it('is neither used nor named without the flag', () => {
    expect(decide([URGENT], { context: ASKING.context })).toEqual({
      effect: 'deny',
      rule: '',
      policyHash: '',
    });
  });

  it.each([undefined, ' ', '\u200b'])('asks for a reason instead of %j', (reason) => {
    expect(decide([URGENT, YIELDING], { isEmergency: true, context: { reason } })).toMatchObject({
      effect: 'deny',
      missing: ['rule break-glass: emergency access needs the context `reason`'],
    });
  });

  it('overrides a deny rule that opts in, which no ordinary rule does', () => {
    const { alternatives, considered } = compile([PLAIN, URGENT, YIELDING]).explain(query(ASKING));
    expect(alternatives).toMatchObject([{ rule: 'break-glass', isBreakGlass: true }]);
    expect(considered.at(-1)).toMatchObject({ matched: false, missing: ['an emergency rule overrides it'] });
    expect(decide([PLAIN, YIELDING], ASKING).effect).toBe('deny');
  });

  it('overrides no other deny rule', () => {
    expect(decide([URGENT, YIELDING, { ...FIRM, id: 'never' }], ASKING)).toMatchObject({
      effect: 'deny',
      rule: 'never',
    });
  });

  it('is rechecked against a deny rule that starts while the request waits', () => {
    const stillOpen = (deny: object) =>
      decide([PLAIN, URGENT, { ...deny, ...on('tue') }], ASKING).alternatives.map((one) =>
        one.isOpenAt(TUESDAY, 0),
      );
    expect(stillOpen(YIELDING)).toEqual([false, true]);
    expect(stillOpen(FIRM)).toEqual([false, false]);
  });

  it('follows ordinary rules, and can have a quorum', () => {
    const rules = [{ ...URGENT, id: 'a', quorum: QUORUM }, URGENT, { ...PLAIN, quorum: QUORUM }];
    expect(
      decide(rules, ASKING).alternatives.map((one) => [one.rule, one.quorum?.emergency, one.isBreakGlass]),
    ).toEqual([
      ['plain', false, undefined],
      ['break-glass', undefined, true],
      ['a', true, undefined],
    ]);
    expect(new PolicyReplayer(compile(rules)).play(query(ASKING))).toMatchObject({
      effect: 'allow',
      rule: 'break-glass',
    });
  });

  it("is flagged when it is the subject's, and never lifts the other party's quorum", () => {
    const theirs = { ...URGENT, workloads: [SUBJECT] };
    const inputs = { ...ASKING, ...DELEGATED };
    expect(decide([PLAIN, theirs], inputs).alternatives).toMatchObject([
      { rule: 'break-glass', isBreakGlass: true },
    ]);
    expect(decide([{ ...PLAIN, quorum: QUORUM }, theirs], inputs).effect).toBe('deny');
  });

  it.each([
    ['decrypt-raw', 're-encrypt'],
    ['re-encrypt', 'decrypt-raw'],
  ])('is flagged when it allows only %s of a migration', (urgent, plain) => {
    const policy = compile([
      { ...URGENT, operations: [urgent] },
      { ...PLAIN, operations: [plain] },
    ]);
    const { alternatives } = policy.decide(query({ ...ASKING, isRawMigration: true }, 're-encrypt'));
    expect(alternatives).toMatchObject([{ rule: 'break-glass', isBreakGlass: true }]);
  });

  it.each([
    ['only a deny rule', { ...PLAIN, 'except-emergency': true }],
    ['a deny rule cannot have `emergency`', { ...FIRM, emergency: true }],
    ['`verify` requests cannot', { ...URGENT, operations: ['sign', 'verify'] }],
    ['with `mode: observe`', { ...URGENT, mode: 'observe', until: '2027-03-02T00:00:00Z' }],
  ])('is refused at load: %s', (text, rule) => {
    expect(() => compile([rule])).toThrow(text);
  });

  it.each([PLAIN, { ...PLAIN, quorum: QUORUM }])('causes no warning beside an ordinary rule (%#)', (rule) => {
    expect(checkPolicy(file([rule, URGENT, YIELDING]), {})).toMatchObject({ issues: [], warnings: [] });
  });

  it.each([
    ['adding one beside a freeze', [PLAIN, YIELDING], [PLAIN, YIELDING, URGENT]],
    ['adding one beside a quorum', [{ ...PLAIN, quorum: QUORUM }], [{ ...PLAIN, quorum: QUORUM }, URGENT]],
    ['opting a deny rule in', [URGENT, FIRM], [URGENT, YIELDING]],
    ['making it ordinary', [URGENT], [{ ...URGENT, emergency: undefined }]],
  ])('%s is a gain, and the reverse is none', (_what, before, after) => {
    const diff = (from: object[], to: object[]) =>
      diffLines(diffPolicies(file(from), file(to)).diff).join('\n');
    expect(diff(before, after)).toMatch(/gains.* sign/);
    expect(diff(after, before)).not.toMatch(/gains.* sign/);
    expect(possibleGain(readPolicyText(file(before)), readPolicyText(file(after)))).toBeDefined();
  });

  it('counts in the blast radius during a freeze that it overrides', () => {
    const { loaded } = readPolicyText(file([PLAIN, URGENT, YIELDING]));
    const permissions = new Permissions(loaded, [{ key: 'k', operation: 'sign', algorithms: ['ES256'] }]);
    const period = { from: MONDAY, to: MONDAY + 1000 };
    expect([...permissions.of(CALLER)].map((one) => maxUseOfPermission(one, period).openMs)).toEqual([
      0, 1000,
    ]);
  });
});

describe('a denial', () => {
  const CLOSED = { ...PLAIN, ...on('tue') };

  it.each([
    ['rule plain: its time window is closed (open tue', [CLOSED], {}],
    ['open until 2027-01-01', [{ ...PLAIN, 'not-after': '2027-01-01T00:00:00Z' }], {}],
    ['rule freeze: it denies this during a time window (mon', [PLAIN, URGENT, YIELDING], {}],
    ['clock is too uncertain', [CLOSED], { now: TUESDAY, clockDoubtMs: 3_600_000 }],
    ['rule theirs: its time', [PLAIN, { ...CLOSED, id: 'theirs', workloads: [SUBJECT] }], DELEGATED],
  ])('names the time if nothing else is in the way: %s', (text, rules, inputs) => {
    const decision = decide(rules, inputs);
    expect(decision).toMatchObject({ effect: 'deny', closedWindows: [expect.stringContaining(text)] });
    expect(decision.missing).toBeUndefined();
  });

  it.each([
    ['a condition fails too', [{ ...CLOSED, when: 'request.bytes > 5' }]],
    [
      'a permanent deny rule matches too',
      [CLOSED, { ...FIRM, windows: undefined, when: 'request.bytes < 5' }],
    ],
    ['the caller has no allow rule', [FIRM]],
    ['the rule is for emergencies', [{ ...CLOSED, quorum: { ...QUORUM, emergency: true } }]],
  ])('names no window if %s', (_why, rules) => {
    expect(decide(rules)).toEqual({ effect: 'deny', rule: expect.any(String), policyHash: '' });
  });
});
