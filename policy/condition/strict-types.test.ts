import { describe, expect, it } from 'vitest';
import { file } from '../../test/fakes/approvals/quorum-policy.ts';
import { appraised } from '../../test/fakes/identity/attested.ts';
import { id, ruleOf } from '../../test/fakes/policy/tenant-policy.ts';
import { compilePolicy } from '../decide/compile.ts';
import { explainRequest, explainText } from '../replay/explain.ts';
import { Simulation } from '../replay/replay.ts';
import { encodeInputs } from '../replay/replay-inputs.ts';
import { Activation, compileExpression } from './expression.ts';

function query(facts: object, claims = {}) {
  const evidence = appraised({ issuer: 'sso', claims });
  const spiffeId = id('shop/api');
  const decisionInputs = {
    now: 0,
    clockDoubtMs: 0,
    bytes: 1,
    content: 'typed',
    version: 0,
    evidence: [],
    peerAddress: '',
    typed: { type: 'jwt', facts },
  };
  const attested = { evidence: [evidence], onBehalfOf: { subject: spiffeId, priorActors: [], evidence } };
  const hasClaims = Object.keys(claims).length > 0;
  return {
    spiffeId,
    operation: 'sign-jwt',
    key: 'shop/k',
    algorithm: 'ES256',
    decisionInputs: hasClaims ? { ...decisionInputs, attested } : decisionInputs,
  };
}

function evaluate(text: string, asked: object, kind = 'condition') {
  const result = compileExpression(text, kind).expression.evaluate(new Activation(asked, 0, true));
  return result.ok ? result.value : result.message;
}

/** `X` stands for a custom claim with this value. */
const onClaim = (text: string, x: unknown, kind?: string) =>
  evaluate(text.replaceAll('X', 'request.jwt.x'), query({ x }), kind);
const onGroups = (text: string, groups: string) => evaluate(text, query({}, { groups }));

describe('a JWT claim', () => {
  const KINDS = ['"admin"', '5', 'true', '["admin"]', '{"a": 1}'];
  const VALUES = ['admin', 5n, true, ['admin'], { a: 1n }];

  it.each(['X == Y', 'Y == X', '!(X != Y)', 'X in [Y]', 'Y in [X]', '[X] == [Y]', '{"k": X} == {"k": Y}'])(
    'fails in %s unless it has the type of Y',
    (form) => {
      for (const [i, literal] of KINDS.entries()) {
        for (const [j, value] of [...VALUES, null].entries()) {
          expect(onClaim(form.replace('Y', literal), value)).toEqual(i === j ? true : expect.any(String));
        }
      }
    },
  );

  it.each([
    ['"admin" in X', ['user', ['admin']]],
    ['"admin" in X', 'admin'],
    ['X == ["a", "b"]', ['c', ['b']]],
    ['X == ["admin"]', [['admin'], 'user']],
    ['X.exists(r, r == "admin")', ['user', ['admin']]],
    ['X.all(r, r != "admin")', [['admin']]],
    ['X.exists_one(r, r == "admin")', [['admin']]],
    ['size(X.filter(r, r == "admin")) > 0', [['admin']]],
    ['true in X.map(r, r == "admin")', [['admin']]],
    ['dyn(X) == dyn("5")', 5n],
    ['dyn(request.bytes) == "1"', 0n],
    ['X in {"admin": true}', ['admin']],
    ['{"admin": true}[X]', ['admin']],
    ['{"5": true}[X]', 5n],
    ['5 in X', { 5: true }],
    ['X == "admin" || X == ["root"]', 'user'],
  ])('fails in %s as %o', (text, value) => {
    expect(onClaim(text, value)).toEqual(expect.any(String));
  });

  it.each([
    ['X == "admin"', 'user', false],
    ['X != "admin"', 'user', true],
    ['X == 5.0 && X == 5u && X != 5.5 && X in [5.0] && [X] == [5.0]', 5n, true],
    ['X == 5', 5.5, false],
    ['X == null', 'admin', false],
    ['null != X', ['admin'], true],
    ['X != null && X == "admin"', null, false],
    ['"admin" in X', [5n, 'admin'], true],
    ['"admin" in X', [], false],
    ['X == ["a"]', ['a', 'b'], false],
    ['X == {"a": 1}', { b: 'other' }, false],
    ['"a" in X && !("b" in X) && X["a"] && has(X.a) && !has(X.b)', { a: true }, true],
    ['{5: true}[X]', 5n, true],
    ['X[0] == "a"', ['a'], true],
    ['X == "admin" || X == ["admin"]', ['admin'], true],
    ['X == "admin" && false', ['admin'], false],
    ['type(X) == list ? "admin" in X : X == "admin"', ['user'], false],
    ['type(X) == list ? "admin" in X : X == "admin"', 'user', false],
    ['X == "admin"', '["admin"]', false],
  ])('evaluates %s as %o to %s', (text, value, expected) => {
    expect(onClaim(text, value)).toBe(expected);
  });

  it('fails a guard that compares it', () => {
    expect(onClaim('X == "payout" ? "once" : "other"', ['payout'], 'unique')).toContain('cannot compare');
  });
});

describe('a list claim of an identity', () => {
  it.each([
    'claims.sso.groups == "admin"',
    '"admin" != subject.claims.sso.groups',
    'claims.sso.groups in ["admin", "root"]',
    'claims.sso.groups in {"admin": 1}',
    'claims.sso.groups.lowerAscii() == "admin"',
    'claims.sso == {"groups": "admin"}',
    '[claims.sso.groups].exists(g, g == "admin")',
    'claims.sso.groups.startsWith("adm")',
    'claims.sso.groups.endsWith("min")',
    'claims.sso.groups.matches("^admin$")',
  ])('fails in %s, which accepts one string', (text) => {
    expect(onGroups(text, '["admin"]')).toContain('hasItem()');
    for (const plain of ['admin', '[bot]', '{1de489be}']) {
      expect(onGroups(text, plain)).toEqual(expect.any(Boolean));
    }
  });

  it.each([
    ['claims.sso.groups.hasItem("admin")', true],
    [`claims.sso.groups == '["admin"]'`, true],
    ['claims.sso.groups == "[]"', false],
    ['claims.sso.groups.matches("^root$")', false],
    ['claims.sso.groups == subject.claims.sso.groups', true],
  ])('evaluates %s to %s', (text, expected) => {
    expect(onGroups(text, '["admin"]')).toBe(expected);
  });

  it('fails as an object too', () => {
    expect(onGroups('claims.sso.groups == "admin"', '{"admin":true}')).toContain('cannot compare');
  });
});

describe('a rule that compares a claim of the wrong type', () => {
  const MINTS = ruleOf('shop', { id: 'mints', operations: ['sign-jwt'] });
  const compile = (...rules) => compilePolicy(file({ rules }), { hash: '' });
  const denying = compile(MINTS, {
    ...MINTS,
    id: 'stop',
    effect: 'deny',
    when: 'request.jwt.role == "admin"',
  });
  const WHY = 'condition failed: cannot compare a list with a string in `request.jwt.role';
  const listed = query({ role: ['admin'] });

  it('does not allow, and `explain` says why', () => {
    const policy = compile({ ...MINTS, when: 'request.jwt.role != "admin"' });
    expect(policy.decide(query({ role: 'user' })).effect).toBe('allow');
    expect(explainText(explainRequest(policy, listed))).toContain(`mints  does not match: ${WHY}`);
  });

  it('denies, and `explain` says why', () => {
    expect(denying.decide(query({ role: 'user' })).effect).toBe('allow');
    const [headline, , first] = explainText(explainRequest(denying, listed)).split('\n');
    expect(headline).toBe('deny, by the rule stop');
    expect(first).toContain(`stop  matches: ${WHY}`);
  });

  it('denies in a simulation, which says why', () => {
    const simulation = new Simulation(denying);
    const { spiffeId: subject, decisionInputs, ...use } = listed;
    const outcome = {
      decision: 'allow',
      rule: 'mints',
      performed: 'yes',
      inputs: encodeInputs(decisionInputs, [{ path: ['role'], needs: 'value' }]),
    };
    simulation.add({
      v: 1,
      leaf: 1,
      time: '2026-11-21T07:00:00.000Z',
      kind: 'key-use',
      subject,
      ...use,
      ...outcome,
    });
    expect(simulation.report().flips).toMatchObject([
      { why: expect.stringContaining(`the rule stop: ${WHY}`) },
    ]);
  });
});
