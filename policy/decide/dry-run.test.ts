import { describe, expect, it } from 'vitest';
import { file, GROUPS, PEOPLE, QUORUM } from '../../test/fakes/approvals/quorum-policy.ts';
import { ANNA, actingFor } from '../../test/fakes/identity/attested.ts';
import { namedLimitsOf } from '../../test/fakes/policy/overlapping-rules.ts';
import type { DecisionInputs, KeyUseQuery } from '../decision.ts';
import { PolicyReplayer } from '../replay/replay-player.ts';
import { compilePolicy } from './compile.ts';

const W = 'spiffe://example.org/w';
const NOW = Date.parse('2026-11-23T12:00:00Z');
const END = NOW + 86_400_000;
const DIGEST = `sha256:${'0'.repeat(64)}`;
const ONE = { max: 1, per: '1h', by: 'rule' };
const rule = (id: string, more: object = {}) => ({
  id,
  workloads: [W],
  keys: ['k'],
  operations: ['sign'],
  ...more,
});
const trial = (more: object = {}) =>
  rule('trial', { mode: 'observe', until: new Date(END).toISOString(), ...more });
const compile = (...rules: object[]) =>
  compilePolicy(file({ approvers: PEOPLE, groups: GROUPS, limits: namedLimitsOf(rules, ONE), rules }), {
    hash: 'h',
  });
const query = (inputs: Partial<DecisionInputs> = {}, more: Partial<KeyUseQuery> = {}): KeyUseQuery => ({
  spiffeId: W,
  operation: 'sign',
  key: 'k',
  algorithm: 'ES256',
  decisionInputs: {
    now: NOW,
    clockDoubtMs: 0,
    bytes: 32,
    content: 'message',
    digest: DIGEST,
    version: 0,
    evidence: ['x509-svid'],
    peerAddress: '10.0.0.7',
    ...inputs,
  },
  ...more,
});
const jwt = (facts: object) =>
  query({ content: 'typed', typed: { type: 'jwt', facts: { ...facts } } }, { operation: 'sign-jwt' });
const effects = (rules: object[], ...queries: KeyUseQuery[]) => {
  const player = new PolicyReplayer(compile(...rules));
  return queries.map((one) => player.play(one).effect);
};

describe('a dry run beside an enforced rule', () => {
  it.each([
    ['has a false condition', { when: 'request.bytes < 10' }, query()],
    ['is for another network', { networks: ['192.0.2.0/24'] }, query()],
    ['is for another algorithm', { algorithms: ['ES384'] }, query()],
    ['has expired', { 'not-after': '2026-01-01T00:00:00Z' }, query()],
    ['is for emergencies', { emergency: true }, query()],
    ['is frozen', {}, query({}, { frozenRules: new Set(['old']) })],
    ['is stale', { freshness: '5s' }, query({}, { viewAgeMs: 6000 })],
    [
      'is a dry run that has ended',
      { mode: 'observe', until: '2026-11-01T00:00:00Z', proof: 'required' },
      query(),
    ],
    ['denies while the clock is in doubt', { proof: 'required' }, query({ clockDoubtMs: 5000 })],
  ])('only records if that rule %s', (_name, terms, asked) => {
    const policy = compile(rule('old', terms), trial());
    expect(compile(trial()).decide(asked).effect).toBe('allow');
    expect(policy.decide(asked)).toMatchObject({
      effect: 'deny',
      observed: [{ rule: 'trial', missing: [] }],
    });
    expect(policy.explain(asked).considered[1]).toMatchObject({
      matched: false,
      missing: [expect.stringContaining('only records')],
    });
  });

  it('serves nothing when that rule lacks capacity or votes', () => {
    expect(effects([rule('old', { limits: [ONE] }), trial()], query(), query())).toEqual(['allow', 'deny']);
    expect(effects([rule('old', { quorum: QUORUM }), trial()], query())).toEqual(['pending']);
  });

  it('denies nothing, and records what it would have denied', () => {
    const policy = compile(rule('old'), trial({ proof: 'required', limits: [ONE] }));
    expect(policy.decide(query())).toMatchObject({
      alternatives: [{ rule: 'old', limits: [] }],
      observed: [{ rule: 'trial', missing: [expect.stringContaining('proof')], limits: [{ max: 1 }] }],
    });
  });

  it('uses up no named limit of other rules', () => {
    const other = rule('other', { keys: ['l'], limits: ['shared'] });
    const rules = [rule('old'), trial({ limits: ['shared'] }), other];
    expect(effects(rules, query(), query({}, { key: 'l' }))).toEqual(['allow', 'allow']);
  });

  it("changes no token's `nbf`", () => {
    const operations = ['sign-jwt'];
    const strict = trial({ operations, jwt: { notBefore: 'now' } });
    expect(compile(strict).jwtNotBefore(W, 'k')).toBe('now');
    expect(compile(rule('old', { operations }), strict).jwtNotBefore(W, 'k')).toBe('none');
  });

  it("gives a subject nothing that the subject's enforced rule forbids, and records both parties", () => {
    const workloads = [ANNA];
    const policy = compile(
      rule('actor', { subjects: workloads }),
      trial({ id: 'own' }),
      rule('old', { workloads, when: 'request.bytes < 10' }),
      trial({ workloads }),
    );
    expect(policy.decide(query({ attested: actingFor(ANNA) }))).toMatchObject({
      effect: 'deny',
      observed: [{ rule: 'own' }, { rule: 'trial' }],
    });
  });

  it('still serves an operation for which there is no enforced rule', () => {
    expect(compile(rule('old', { operations: ['verify'] }), trial()).decide(query()).rule).toBe('trial');
  });
});

describe('a dry run that has ended', () => {
  const later = query({ now: END });

  it("does not void another rule's quorum or limit", () => {
    expect(effects([rule('old', { quorum: QUORUM }), trial()], later)).toEqual(['pending']);
    expect(effects([rule('old', { limits: [ONE] }), trial()], later, later)).toEqual(['allow', 'deny']);
  });

  it.each([rule('old'), trial({ id: 'another' }), trial({ id: 'yet-another' })])(
    'has its own limit enforced beside $id',
    (other) => {
      const requests = [query(), query(), later, later];
      expect(effects([other, trial({ limits: [ONE] })], ...requests)).toEqual([
        'allow',
        'allow',
        'allow',
        'deny',
      ]);
    },
  );

  it('serves what the other rule does not cover', () => {
    const old = rule('old', { when: 'request.bytes < 10', quorum: QUORUM });
    expect(effects([old, trial()], query(), later)).toEqual(['deny', 'allow']);
  });

  it('stops a waiting request that was decided without its terms', () => {
    const [allowance] = compile(rule('old'), trial({ limits: [ONE] })).decide(query()).alternatives ?? [];
    expect([allowance?.isOpenAt(END - 1, 0), allowance?.isOpenAt(END, 0)]).toEqual([true, false]);
  });
});

describe('a dry run alone', () => {
  const operations = ['sign-jwt'];

  it.each([
    [{ jwt: { audiences: ['bank'] } }, { aud: ['bank'] }, { aud: ['shop'] }],
    [{ jwt: { maxLifetime: '1m' } }, { lifetime: 60n }, { lifetime: 61n }],
    [{ when: 'request.jwt.amount < 10' }, { amount: 9n }, { amount: 10n }],
    [{ when: 'request.jwt["amount"] < 10' }, { amount: 9n }, {}],
  ])('enforces %j', (terms, within, beyond) => {
    const rules = [trial({ operations, proof: 'required', ...terms })];
    expect(effects(rules, jwt(within), jwt(beyond))).toEqual(['allow', 'deny']);
    expect(compile(...rules).explain(jwt(beyond))).toMatchObject({
      observed: [{ rule: 'trial' }],
      considered: [
        { matched: false, missing: [expect.stringMatching(/^dry run: /), expect.not.stringMatching(/^dry/)] },
      ],
    });
  });

  it('enforces a condition on the digest, and `statements`', () => {
    const pinned = trial({ when: `request.digest == "${DIGEST}"` });
    expect(effects([pinned], query(), query({ digest: DIGEST.replaceAll('0', '1') }))).toEqual([
      'allow',
      'deny',
    ]);
    const statements = [{ issuer: 'builder', subject: 'request.digest' }];
    expect(effects([trial({ statements })], query())).toEqual(['deny']);
  });

  it('beside another dry run, still enforces its own constraints', () => {
    const rules = ['a', 'b'].map((id) => trial({ id, operations, jwt: { audiences: [id] } }));
    expect(effects(rules, ...['a', 'b', 'c'].map((aud) => jwt({ aud: [aud] })))).toEqual([
      'allow',
      'allow',
      'deny',
    ]);
  });
});
