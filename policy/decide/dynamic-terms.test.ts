import { describe, expect, it } from 'vitest';
import type { Decision, DecisionInputs, KeyUseQuery, PolicySet } from '../decision.ts';
import { explainRequest, explainText } from '../replay/explain.ts';
import { compilePolicy } from './compile.ts';

const W = 'spiffe://example.org/w';
const OK = `workloads: ["${W}"], keys: [k], operations: [sign]`;
const JWT = `workloads: ["${W}"], keys: [k], operations: [sign-jwt]`;
const NOON = Date.parse('2026-11-23T12:00:00Z');
const DAY = 86_400_000;

function policySet(...rules: string[]): PolicySet {
  const text = [
    'version: 1',
    'calendars: {freeze: ["2026-12-24..2027-01-06"]}',
    'rules:',
    ...rules.map((rule) => `  - ${rule}`),
  ];
  return compilePolicy(new TextEncoder().encode(text.join('\n')), { hash: 'h' });
}
const decisionInputs = (given: Partial<DecisionInputs> = {}): DecisionInputs => ({
  now: NOON,
  clockDoubtMs: 0,
  bytes: 32,
  content: 'message',
  version: 0,
  evidence: ['x509-svid'],
  peerAddress: '10.0.0.7',
  ...given,
});
const asked = (
  given: Partial<DecisionInputs> = {},
  operation: KeyUseQuery['operation'] = 'sign',
): KeyUseQuery => ({
  spiffeId: W,
  operation,
  key: 'k',
  algorithm: 'ES256',
  decisionInputs: decisionInputs(given),
});
const jwt = (facts: NonNullable<DecisionInputs['typed']>['facts']): KeyUseQuery =>
  asked({ content: 'typed', typed: { type: 'jwt', facts } }, 'sign-jwt');
const names = (decision: Decision): readonly string[] | undefined =>
  decision.alternatives?.map(({ rule }) => rule);

describe('time windows of an allow rule', () => {
  const set = policySet(
    `{id: a, ${OK}, windows: [{days: mon-fri, from: "08:00", to: "18:00", zone: UTC, except: [freeze]}]}`,
  );
  it('allows only inside the window and outside excluded dates', () => {
    expect(set.decide(asked()).rule).toBe('a');
    expect(set.decide(asked({ now: NOON + 6 * 3_600_000 })).effect).toBe('deny');
    expect(set.decide(asked({ now: Date.parse('2026-12-24T12:00:00Z') })).effect).toBe('deny');
  });

  it('fails closed without a time, or if clock uncertainty exceeds the policy’s bound', () => {
    expect(set.decide({ ...asked(), decisionInputs: undefined }).effect).toBe('deny');
    expect(set.decide(asked({ clockDoubtMs: 1000 })).effect).toBe('allow');
    for (const clockDoubtMs of [1001, Number.POSITIVE_INFINITY, Number.NaN]) {
      expect(set.decide(asked({ clockDoubtMs })).effect).toBe('deny');
    }
  });

  it('lets the broker check that the window is still open just before it sends the request to the HSM', () => {
    const [allowance] = set.decide(asked()).alternatives ?? [];
    expect(allowance?.isOpenAt(NOON + 1000, 0)).toBe(true);
    expect(allowance?.isOpenAt(NOON + 6 * 3_600_000, 0)).toBe(false);
    expect(allowance?.isOpenAt(NOON, 1001)).toBe(false);
  });

  it('explains why the window is closed', () => {
    const closed = set.explain(asked({ now: NOON + 6 * 3_600_000 }));
    expect(closed.considered).toEqual([
      {
        rule: 'a',
        effect: 'allow',
        matched: false,
        missing: ['window mon-fri 08:00-18:00 UTC except freeze is closed at 2026-11-23T18:00:00.000Z'],
      },
    ]);
    expect(explainText(explainRequest(set, asked({ now: NOON + 6 * 3_600_000 })))).toContain(
      'does not match: window mon-fri',
    );
    expect(set.explain(asked({ clockDoubtMs: 5000 })).considered[0]?.missing).toEqual([
      'the clock uncertainty is 5000 ms, more than 1000 ms',
    ]);
    expect(set.explain({ ...asked(), decisionInputs: undefined }).considered[0]?.missing).toEqual([
      'the time is not known',
    ]);
  });
});

describe('a deny rule', () => {
  const window = policySet(
    `{id: a, ${OK}}`,
    `{id: no, effect: deny, ${OK}, windows: [{from: "13:00", to: "14:00", zone: UTC}]}`,
  );
  it('denies if its time window is open, or could be open given the clock uncertainty', () => {
    expect(window.decide(asked()).rule).toBe('a');
    expect(window.decide(asked({ now: NOON + 3_600_000 })).rule).toBe('no');
    expect(window.decide(asked({ now: NOON + 3_600_000 - 1, clockDoubtMs: 1 })).rule).toBe('no');
    expect(window.decide(asked({ clockDoubtMs: 1001 })).rule).toBe('no');
    expect(window.decide({ ...asked(), decisionInputs: undefined }).rule).toBe('no');
  });

  it("invalidates an earlier allow decision once the deny rule's time window begins", () => {
    const [allowance] = window.decide(asked()).alternatives ?? [];
    expect(allowance).toMatchObject({ rule: 'a', limits: [], guards: [] });
    expect(allowance?.isOpenAt(NOON + 1000, 0)).toBe(true);
    expect(allowance?.isOpenAt(NOON + 3_600_000, 0)).toBe(false);
  });

  it.each([
    ['true', 'no', []],
    ['request.bytes > 100', 'a', ['condition is false']],
    ['1 / 0 == 1', 'no', ['condition failed: division by zero']],
    ['request.bytes > 100 || connection.peerAddress == "10.0.0.7"', 'no', []],
    ['dyn("text")', 'no', ['condition failed: the value is not a boolean']],
  ])(
    'applies unless its condition is false: with the condition %s, the deciding rule is `%s`',
    (when, rule, missing) => {
      const set = policySet(`{id: a, ${OK}}`, `{id: no, effect: deny, ${OK}, when: '${when}'}`);
      expect(set.decide(asked()).rule).toBe(rule);
      const verdict = set.explain(asked()).considered[1];
      expect(verdict).toMatchObject({ matched: rule === 'no', missing });
      expect(set.decide({ ...asked(), decisionInputs: undefined }).rule).toBe('no');
    },
  );

  it('is reported as the deciding rule if its id sorts first among matching deny rules, even if it has a condition', () => {
    const set = policySet(
      `{id: b, effect: deny, ${OK}}`,
      `{id: a, effect: deny, ${OK}, when: 'request.bytes < 100'}`,
      `{id: c, ${OK}}`,
    );
    expect(set.decide(asked()).rule).toBe('a');
    expect(set.decide(asked({ bytes: 200 })).rule).toBe('b');
  });
});

describe('a condition of an allow rule', () => {
  it.each([
    ['request.bytes < 100', 'allow', []],
    ['request.bytes > 100', 'deny', ['condition is false']],
    ['1 / 0 == 1', 'deny', ['condition failed: division by zero']],
    ['dyn(1)', 'deny', ['condition failed: the value is not a boolean']],
  ])('allows only if it evaluates to true: with %s, the decision is %s', (when, effect, missing) => {
    const set = policySet(`{id: a, ${OK}, when: '${when}'}`);
    expect(set.decide(asked()).effect).toBe(effect);
    expect(set.explain(asked()).considered[0]?.missing).toEqual(missing);
    expect(set.decide({ ...asked(), decisionInputs: undefined }).effect).toBe('deny');
  });

  it('is evaluated again just before the request goes to the HSM if it depends on the current time', () => {
    const set = policySet(`{id: a, ${OK}, when: 'now < timestamp("2026-11-23T12:00:01Z")'}`);
    const [allowance] = set.decide(asked()).alternatives ?? [];
    expect(allowance?.isOpenAt(NOON + 999, 0)).toBe(true);
    expect(allowance?.isOpenAt(NOON + 1000, 0)).toBe(false);
    expect(set.decide(asked({ clockDoubtMs: 1001 })).effect).toBe('deny');
  });

  it('denies a request whose size in bytes is not an integer, even if the condition is `true`', () => {
    const set = policySet(`{id: a, ${OK}, when: 'true'}`);
    expect(set.decide(asked({ bytes: 0.5 })).effect).toBe('deny');
  });
});

describe('the list of matching allow rules (`alternatives`) in a decision', () => {
  const limit = 'limits: [{max: 5, per: 1s, by: workload}]';
  it('lists rules without limits first, then sorts by id, regardless of file order', () => {
    const rules = [
      `{id: a-costs, ${OK}, ${limit}, alternatives: [b-free, c-free, d-closed]}`,
      `{id: c-free, ${OK}, when: 'true'}`,
      `{id: b-free, ${OK}, not-after: "2027-01-01T00:00:00Z"}`,
      `{id: d-closed, ${OK}, not-before: "2027-01-01T00:00:00Z"}`,
    ];
    for (const order of [rules, rules.toReversed()]) {
      expect(names(policySet(...order).decide(asked()))).toEqual(['b-free', 'c-free', 'a-costs']);
    }
  });

  it('omits alternatives if an unconditional rule without limits matches', () => {
    expect(
      policySet(`{id: a, ${OK}, ${limit}, alternatives: [b]}`, `{id: b, ${OK}}`).decide(asked()),
    ).toEqual({
      effect: 'allow',
      rule: 'b',
      policyHash: 'h',
    });
  });

  it("includes each rule's usage limits, with the ID under which each limit's usage is counted", () => {
    const set = policySet(
      `{id: a, ${OK}, limits: [{max: 5, per: 60s, by: workload, burst: 2}, {max: 9, per: life, by: key, unit: bytes, window: fixed}]}`,
    );
    expect(set.decide(asked()).alternatives?.[0]?.limits).toEqual([
      {
        id: 'a/workload/calls/1m/smooth',
        max: 5,
        perMs: 60_000,
        by: 'workload',
        unit: 'calls',
        window: 'smooth',
        burst: 2,
      },
      { id: 'a/key/bytes/life/fixed', max: 9, perMs: undefined, by: 'key', unit: 'bytes', window: 'fixed' },
    ]);
    // Limits do not need the request's inputs.
    expect(set.decide({ ...asked(), decisionInputs: undefined }).effect).toBe('allow');
  });
});

describe('rules that constrain JWT or DSSE content', () => {
  const set = policySet(
    `{id: t, ${JWT}, jwt: {issuers: ["https://i.example"], audiences: ["https://*.example"], claims: [scope], maxLifetime: 15m}}`,
    `{id: raw, workloads: ["${W}"], keys: ["**"], operations: [sign]}`,
  );
  const good = {
    iss: 'https://i.example',
    aud: ['https://b.example'],
    lifetime: 900n,
    scope: 'read',
    iat: 1n,
    header: { typ: 'JWT' },
  };
  it.each([
    ['allows a JWT that meets every constraint', good, []],
    [
      'denies another issuer',
      { ...good, iss: 'https://j.example' },
      ['jwt `iss` is not allowed by the rule'],
    ],
    ['denies a missing issuer', { aud: good.aud, lifetime: 1n }, ['jwt `iss` is missing']],
    [
      'denies an extra audience',
      { ...good, aud: ['https://b.example', 'evil'] },
      ['jwt `aud` includes a value that is not allowed by the rule'],
    ],
    ['denies an empty audience list', { ...good, aud: [] }, ['jwt `aud` is missing']],
    ['denies an unlisted claim', { ...good, admin: true }, ['jwt has a claim that is not among `claims`']],
    ['denies an excessive lifetime', { ...good, lifetime: 901n }, ['jwt lifetime is over 15m']],
    ['denies a non-numeric lifetime', { ...good, lifetime: 'short' }, ['jwt lifetime is over 15m']],
  ])('%s', (_, facts, missing) => {
    expect(set.decide(jwt(facts)).effect).toBe(missing.length === 0 ? 'allow' : 'deny');
    expect(set.explain(jwt(facts)).considered[0]?.missing).toEqual(missing);
  });

  it('`jwt.notBefore` requires or forbids the `nbf` claim, and determines whether a JWT gets that claim by default', () => {
    const [now, none] = [
      `{id: now, ${JWT}, jwt: {notBefore: now}}`,
      `{id: none, ${JWT}, jwt: {notBefore: none}}`,
    ];
    const silent = `{id: silent, ${JWT}, jwt: {issuers: ["*"]}}`;
    const dated = { ...good, nbf: 1n };
    expect(policySet(now).explain(jwt(good)).considered[0]?.missing).toEqual(['jwt `nbf` is missing']);
    expect(policySet(none).explain(jwt(dated)).considered[0]?.missing).toEqual(['jwt has `nbf`']);
    for (const [rule, facts] of [
      [now, dated],
      [none, good],
      [silent, good],
      [silent, dated],
    ] as const)
      expect(policySet(rule).decide(jwt(facts)).effect).toBe('allow');
    for (const [rules, usual] of [
      [[now], 'now'],
      [[now, silent], 'now'],
      [[silent], 'none'],
      [[none], 'none'],
      [[now, none], 'none'],
      [[], 'none'],
    ] as const) {
      expect(policySet(...rules, `{id: other, ${OK}}`).jwtNotBefore(W, 'k')).toBe(usual);
      expect(policySet(...rules, `{id: other, ${OK}}`).jwtNotBefore(`${W}x`, 'k')).toBe('none');
    }
  });

  it('denies a request whose typed content is missing or of another type', () => {
    expect(set.decide(asked({}, 'sign-jwt')).effect).toBe('deny');
    expect(set.decide(asked({ typed: { type: 'dsse', facts: good } }, 'sign-jwt')).effect).toBe('deny');
  });

  it('disables raw signing with any key that an allow rule uses for `sign-jwt`', () => {
    expect(set.takesRawSigning('k')).toBe(false);
    expect(set.takesRawSigning('other')).toBe(true);
    expect(set.takesRawSigning('not//a name')).toBe(false);
    expect(policySet(`{id: no, effect: deny, ${JWT}}`).takesRawSigning('k')).toBe(true);
  });

  it('checks the predicate type and subjects of a DSSE statement', () => {
    const dsse = policySet(
      `{id: t, workloads: ["${W}"], keys: [k], operations: [sign-dsse], dsse: {predicateTypes: ["https://slsa.dev/provenance/*"], subjects: ["pkg:*"]}}`,
    );
    const of = (facts: NonNullable<DecisionInputs['typed']>['facts']): string =>
      dsse.decide(asked({ typed: { type: 'dsse', facts } }, 'sign-dsse')).effect;
    const facts = { predicateType: 'https://slsa.dev/provenance/v1', subjects: [{ name: 'pkg:a' }] };
    expect(of(facts)).toBe('allow');
    expect(of({ ...facts, subjects: [{ name: 'pkg:a' }, { name: 'b' }] })).toBe('deny');
    expect(of({ ...facts, subjects: [{}] })).toBe('deny');
    expect(of({ ...facts, subjects: [] })).toBe('deny');
    expect(of({ payloadType: 'text/plain' })).toBe('deny');
  });
});

describe('guards', () => {
  const set = policySet(`{id: g, ${JWT}, guards: [{monotonic: request.jwt.seq}, {unique: request.jwt.sub}]}`);
  it("an allow decision includes the request values that the rule's `monotonic` and `unique` guards must check", () => {
    expect(set.decide(jwt({ seq: 7n, sub: 'x' })).alternatives?.[0]?.guards).toEqual([
      { id: 'g/monotonic/request.jwt.seq', kind: 'monotonic', value: 7n },
      { id: 'g/unique/request.jwt.sub', kind: 'unique', value: 'x' },
    ]);
  });
  it('denies if a guard’s value cannot be evaluated', () => {
    expect(set.decide(jwt({ sub: 'x' })).effect).toBe('deny');
    expect(set.explain(jwt({ sub: 'x' })).considered[0]?.missing).toEqual([
      'guard monotonic failed: No such key: seq',
    ]);
    expect(set.decide({ ...jwt({}), decisionInputs: undefined }).effect).toBe('deny');
  });
});

it('denies a request without the required evidence', () => {
  const set = policySet(`{id: a, ${OK}, evidence: {has: [x509-svid]}}`);
  expect(set.decide(asked()).effect).toBe('allow');
  expect(set.decide(asked({ evidence: [] })).effect).toBe('deny');
  expect(set.explain(asked({ evidence: [] })).considered[0]?.missing).toEqual([
    'evidence x509-svid is missing',
  ]);
});

describe('a rule with `mode: observe`', () => {
  const until = new Date(NOON + 14 * DAY).toISOString();
  const rule = `{id: trial, ${OK}, mode: observe, until: "${until}", when: 'request.bytes < 10', limits: [{max: 5, per: 1s, by: key}]}`;
  const set = policySet(rule);

  it('allows a request that fails its condition, and reports the failure and its limits without enforcing them', () => {
    const decision = set.decide(asked());
    expect(decision).toMatchObject({ effect: 'allow', rule: 'trial' });
    expect(decision.alternatives?.[0]).toMatchObject({ rule: 'trial', limits: [] });
    expect(decision.observed).toEqual([
      { rule: 'trial', missing: ['condition is false'], limits: [expect.objectContaining({ max: 5 })] },
    ]);
    expect(set.explain(asked()).considered[0]).toMatchObject({
      matched: true,
      missing: ['dry run: condition is false'],
    });
    expect(set.decide(asked({ bytes: 5 })).observed?.[0]?.missing).toEqual([]);
    expect(set.observing).toEqual([{ rule: 'trial', until: NOON + 14 * DAY }]);
  });

  it('is enforced as a normal rule once `until` passes, if `until` is over 14 days away, or if the time is uncertain', () => {
    for (const given of [
      { now: NOON + 14 * DAY },
      { now: NOON + 14 * DAY - 1, clockDoubtMs: 1 },
      { now: NOON - 1 },
      { clockDoubtMs: 1001 },
      { now: Number.NaN },
    ]) {
      expect(set.decide(asked(given)).effect).toBe('deny');
    }
    expect(set.decide({ ...asked(), decisionInputs: undefined }).effect).toBe('deny');
    const [allowance] = set.decide(asked()).alternatives ?? [];
    expect([allowance?.isOpenAt(NOON + 14 * DAY - 1, 0), allowance?.isOpenAt(NOON + 14 * DAY, 0)]).toEqual([
      true,
      false,
    ]);
  });

  it('does not allow requests outside its scope or override a deny rule', () => {
    expect(set.decide({ ...asked(), spiffeId: `${W}/x` }).effect).toBe('deny');
    expect(set.decide({ ...asked(), key: 'other' }).effect).toBe('deny');
    expect(set.decide(asked({}, 'verify')).effect).toBe('deny');
    expect(policySet(rule, `{id: no, effect: deny, ${OK}}`).decide(asked()).rule).toBe('no');
  });
});

it("the list of operations that a workload may use on a key ignores the rules' expiry dates and conditions", () => {
  const set = policySet(
    `{id: a, ${OK}, not-after: "2020-01-01T00:00:00Z"}`,
    `{id: b, ${JWT}, when: 'false'}`,
    `{id: no, effect: deny, ${OK}, except-operations: [sign-jwt], when: 'true'}`,
  );
  expect(set.usableOperations(W, 'k')).toEqual(['sign', 'sign-jwt']);
  expect(policySet(`{id: a, ${OK}}`, `{id: no, effect: deny, ${OK}}`).usableOperations(W, 'k')).toEqual([]);
});

it('gives a workload the smallest of the scheduling weights that match it, or 100 by default', () => {
  const text = `version: 1
weights:
  - {workloads: ["spiffe://example.org/ns/batch/**"], weight: 10}
  - {workloads: ["spiffe://example.org/**"], weight: 300}
`;
  const set = compilePolicy(new TextEncoder().encode(text), { hash: 'h' });
  expect(set.weight('spiffe://example.org/ns/batch/x')).toBe(10);
  expect(set.weight('spiffe://example.org/ns/web')).toBe(300);
  expect(set.weight('spiffe://other.org/ns/web')).toBe(100);
  expect(set.weight('nonsense')).toBe(100);
});
