import { describe, expect, it } from 'vitest';
import {
  file,
  GROUPS,
  load,
  PEOPLE,
  QUORUM,
  RULE,
  warnings,
} from '../../test/fakes/approvals/quorum-policy.ts';

const JWT = { ...RULE, operations: ['sign-jwt'] };
const policy = (terms: object[]) =>
  file({
    approvers: PEOPLE,
    groups: GROUPS,
    rules: terms.map((more, i) => ({ ...JWT, id: `r${i}`, ...more })),
  });
const check = (...terms: object[]) => warnings(policy(terms)).join('\n');
const verdict = (free: object, approved: object, ...others: object[]) =>
  /bypasses|may bypass/.exec(check(free, { ...approved, quorum: QUORUM }, ...others))?.[0] ?? 'sound';
const when = (text: string) => ({ when: text.replaceAll('$', 'request.jwt.') });
const open = (window: object) => ({ windows: [{ zone: 'Europe/Berlin', ...window }] });

describe('a rule without a quorum beside one with a quorum', () => {
  it.each([
    ['sound', '$amount <= 10000', '$amount > 10000'],
    ['sound', '99.5 > $amount', 'request.jwt["amount"] >= 99.5'],
    ['sound', '$amount < -5 || $amount == 0', '$amount > 0'],
    ['sound', 'request.bytes < 11', 'request.bytes > 10'],
    ['sound', 'int($amount) < 10', 'int($amount) >= 10'],
    ['sound', '$env in ["dev", "test"]', '$env == "prod"'],
    ['sound', '$env != "prod"', '$env == "prod"'],
    ['sound', '$aud == ["a"]', '$aud == ["b"]'],
    ['sound', '$sub.startsWith("ci/")', '$sub.startsWith("people/")'],
    ['sound', '$amount <= 5 && $env == "a"', '$amount > 5 || $env != "a"'],
    ['sound', '$lifetime <= duration("15m")', '$lifetime > 900'],
    ['sound', 'now < timestamp("2027-01-01T00:00:00Z")', 'now >= timestamp("2027-01-01T00:00:00Z")'],
    ['sound', '!$sub.matches("^a")', '$sub.matches("^a")'],
    ['bypasses', '$amount <= 100000', '$amount > 10000'],
    ['bypasses', '$amount <= 10000', '$amount >= 10000'],
    ['bypasses', '$amount <= 10000', '$total > 10000'],
    ['bypasses', '$amount <= 5 || $env == "a"', '$amount > 5'],
    ['bypasses', '$sub.startsWith("ci/")', '$sub.startsWith("ci/release")'],
    ['may bypass', '$amount < 11', '$amount > 10'],
    ['may bypass', '!(double($amount) > 5.0)', '!(double($amount) <= 5.0)'],
    ['may bypass', '$amount < 9007199254740994', '$amount > 9007199254740992'],
    ['may bypass', '$amount * 2 <= 10', '$amount > 5'],
    ['may bypass', '$sub.matches("^a")', '$sub.matches("^b")'],
  ])('%s: %s against %s', (expected, free, approved) => {
    expect(verdict(when(free), when(approved))).toBe(expected);
  });

  it.each([
    ['sound', open({ days: 'mon-fri' }), open({ days: 'sat,sun' })],
    ['sound', open({ from: '08:00', to: '18:00' }), open({ from: '18:00', to: '08:00' })],
    ['sound', open({ dates: ['2027-01-01..2027-06-30'] }), open({ dates: ['2027-07-01', '12-25'] })],
    ['sound', open({ dates: ['2027-03-01'] }), open({ dates: ['12-25'], zone: 'Asia/Tokyo' })],
    ['sound', { 'not-after': '2026-12-31T23:00:00Z' }, open({ dates: ['2027-01-01'] })],
    ['sound', { 'not-after': '2020-01-01T00:00:00Z' }, {}],
    ['bypasses', { 'not-after': '2026-12-31T23:00:01Z' }, open({ dates: ['2027-01-01'] })],
    ['bypasses', open({ days: 'fri', from: '22:00', to: '02:00' }), open({ days: 'sat' })],
    ['bypasses', open({ dates: ['02-29'] }), open({ days: 'mon' })],
    ['bypasses', open({ dates: ['03-01'] }), open({ dates: ['03-02'], zone: 'Asia/Tokyo' })],
    ['may bypass', open({ days: 'mon' }), open({ days: 'thu', zone: 'Asia/Tokyo' })],
    [
      'may bypass',
      { 'not-after': '2027-10-31T01:10:00Z' },
      open({ dates: ['2027-10-31'], from: '02:30', to: '03:00' }),
    ],
    ['may bypass', { jwt: { subjects: ['a'] } }, when('$sub == "b"')],
    ['may bypass', { context: { tool: ['a'] } }, { context: { tool: ['b'] } }],
  ])('%s: %j against %j', (expected, free, approved) => {
    expect(verdict(free, approved)).toBe(expected);
  });

  it('may bypass it if the conditions read the claims of different statements', () => {
    const about = (subject: string, by: string) => ({
      statements: [{ issuer: 'build', subject }],
      when: `claims.build.by == "${by}"`,
    });
    expect(verdict(about('request.jwt.a', 'x'), about('request.jwt.b', 'y'))).toBe('may bypass');
    expect(verdict(about('request.jwt.a', 'x'), about('request.jwt.a', 'y'))).toBe('sound');
  });

  it('may bypass it if a deny rule can close the hole', () => {
    expect(verdict({}, when('$n > 5'), { effect: 'deny', ...when('$n > 5') })).toBe('may bypass');
  });

  it('reports a certain bypass before a possible one', () => {
    expect(verdict(when('$n * 2 < 5'), when('$n > 5'), when('$n < 9'))).toBe('bypasses');
  });

  it('may bypass it once the comparison has used up its steps', () => {
    const among = (start: number) => when(`$n in [${Array.from({ length: 250 }, (_, i) => start + i)}]`);
    const others = Array.from({ length: 10 }, () => among(0));
    expect(verdict(among(0), among(1000))).toBe('sound');
    expect(verdict(among(0), among(1000), ...others)).toBe('may bypass');
  });
});

describe('tiers of amounts', () => {
  const tier = (text: string, approvals: number) => ({ ...when(text), quorum: { ...QUORUM, approvals } });
  const limits = [{ max: 5, per: '1h', by: 'key' }];

  it('can have different quorums and limits', () => {
    expect(check({ ...tier('$n <= 5', 1), limits }, { ...tier('$n > 5', 2), limits })).toBe('');
    expect(check(tier('$n * 2 <= 10', 1), tier('$n > 5', 2))).toContain('`r0` and `r1` may match');
  });

  it('are all compared, although some differ only in their condition', () => {
    expect(check(tier('$n <= 5', 1), tier('$n > 5', 2), tier('$n == 9', 1))).toContain('`r1` and `r2` match');
  });

  it("differ from conditions on the caller, whose limits still add up to the key's total", () => {
    const of = (ref: string) => ({ when: `claims.ci.ref == "${ref}"`, limits });
    expect(check(of('a'), of('b'))).toContain('add up');
  });

  it('get their warning after any number of unknown workloads, and the rest is counted', () => {
    const many = Array.from({ length: 58 }, (_, i) => ({ keys: [`k${i}`] }));
    const loaded = load(policy([...many, tier('$n < 9', 1), tier('$n > 5', 2)]), { knownWorkloads: [] });
    expect(loaded.warnings.at(-1)?.message).toContain('different quorums');
    expect(loaded.omittedWarnings).toBe(10);
  });
});
