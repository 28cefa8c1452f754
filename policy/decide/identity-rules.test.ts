import { describe, expect, it } from 'vitest';
import { ANNA, actingFor, appraised, BEN } from '../../test/fakes/identity/attested.ts';
import { OK, policyBytes, refusals, rules } from '../../test/fakes/policy/rule-lines.ts';
import type { DecisionInputs, KeyUseQuery } from '../decision.ts';
import { checkPolicy } from '../load/check.ts';
import type { AppraisedEvidence } from '../names/attested.ts';
import { type EvidenceSource, SVID_STRENGTH } from '../names/identity-facts.ts';
import { explainRequest, explainText } from '../replay/explain.ts';
import { PolicyReplayer } from '../replay/replay-player.ts';
import { compilePolicy } from './compile.ts';

const W = 'spiffe://example.org/w';
const NOW = appraised().issuedAt + 60_000;
const PEOPLE = `approvers:\n${['p', 'q'].map((id) => `  - {id: ${id}, keys: [{method: jws, publicKey: '${JSON.stringify({ kty: 'OKP', crv: 'Ed25519', x: Buffer.alloc(32, id).toString('base64url') })}'}]}\n`).join('')}groups: {g: [p, q]}\n`;
const policyOf = (...lines: string[]) => compilePolicy(policyBytes(rules(...lines) + PEOPLE), { hash: 'h' });
const own = (more = '') => `{id: a, ${OK}, ${more}}`;
const people = (more = '', id = 'p') =>
  `{id: ${id}, workloads: ["spiffe://example.org/people/*"], keys: [k], operations: [sign], ${more}}`;
const ask = (more: Partial<DecisionInputs> = {}, spiffeId = W): KeyUseQuery => ({
  spiffeId,
  operation: 'sign',
  key: 'k',
  algorithm: 'ES256',
  decisionInputs: {
    now: NOW,
    clockDoubtMs: 0,
    bytes: 1,
    content: 'message',
    version: 0,
    peerAddress: '',
    evidence: more.attested?.evidence.map(({ kind }) => kind) ?? ['x509-svid'],
    ...more,
  },
});
const showing = (...pieces: Partial<AppraisedEvidence>[]) => ({
  attested: { evidence: pieces.map(appraised) },
});
const [forAnna, forBen] = [{ attested: actingFor(ANNA) }, { attested: actingFor(BEN) }];

describe('identity requirements of a rule', () => {
  it.each<[string, Partial<DecisionInputs>, Partial<DecisionInputs>, string]>([
    ['evidence: {has: [oidc]}', showing({}), {}, 'evidence oidc is missing'],
    [
      'evidence: {strength: observed}',
      showing({ strength: 'hardware-signed' }),
      showing({ strength: 'said' }),
      'has strength said, below observed',
    ],
    ['evidence: {issuer: [github]}', showing({}), {}, 'is from example.org, not from github'],
    ['evidence: {bearer: false}', {}, showing({}), 'was a bearer token'],
    [
      'evidence: {max_age: 1m}',
      showing({}),
      { ...showing({}), now: NOW + 60_000 },
      'is too old: issued 2m ago, and max_age is 1m',
    ],
    ['evidence: {max_age: 1m}', { svidIssuedAt: NOW }, { ...showing({}), clockDoubtMs: 1 }, 'is too old'],
    [
      'evidence: {max_age: 1m}',
      showing({}),
      { ...showing({}), clockDoubtMs: Infinity },
      'clock is uncertain',
    ],
    ['evidence: {max_age: 1m}', showing({}), showing({ issuedAt: 0 }), 'has no issue time'],
    // One piece of evidence is strong and the other is fresh.
    [
      'evidence: {max_age: 1m, strength: observed}',
      showing({ issuedAt: 1 }, {}),
      showing({ issuedAt: 1 }, { strength: 'said' }),
      'too old',
    ],
    [
      'evidence: {has: [oidc], bearer: false}',
      showing({ isBearer: false }),
      showing({ kind: 'x509-svid', isBearer: false }, {}),
      'oidc was a bearer',
    ],
    ['evidence: {issuer: [staff]}', showing({ issuer: 'staff' }), forAnna, 'is from github'],
    ['proof: required', { isProven: true }, {}, 'proof is missing'],
    [`subjects: ["${ANNA}"]`, forAnna, {}, 'a subject is missing'],
    [`subjects: ["${ANNA}"]`, forAnna, { attested: actingFor(BEN, [ANNA]) }, 'subject does not match'],
  ])(
    "a caller that fails `%s` is denied, and the denial, its explanation and the caller's rule list say why (case %#)",
    (terms, good, bad, words) => {
      const policy = policyOf(own(terms), people());
      const missing = [expect.stringContaining(words)];
      expect(policy.decide(ask(good)).effect).toBe('allow');
      expect(policy.decide(ask(bad))).toMatchObject({ effect: 'deny', missing });
      expect(policy.explain(ask(bad)).considered[0]).toMatchObject({ matched: false, missing });
      expect(policy.ownRules(W, ask(bad).decisionInputs!)).toEqual([
        { id: 'a', keys: ['k'], operations: ['sign'], missing },
      ]);
      expect(policy.decide({ ...ask(), decisionInputs: undefined }).effect).toBe('deny');
      expect(policy.authorityOf('a', W, 'k')).not.toBe(
        policyOf(own('evidence: {has: [x509-svid]}')).authorityOf('a', W, 'k'),
      );
    },
  );

  it('a denial that lists the unmet requirements of several rules puts a missing proof of possession first', () => {
    const others = ['0', '1', '2'].map((n) => `{id: "${n}", ${OK}, evidence: {has: [oidc]}}`);
    expect(policyOf(...others, own('proof: required')).decide(ask()).missing?.[0]).toContain(
      'proof is missing',
    );
  });

  it.each([
    ['proof: required', ['proof']],
    ['evidence: {has: [tpm]}', ['hardware-evidence']],
    ['evidence: {strength: hardware-signed}', ['hardware-evidence']],
    [`proof: required, subjects: ["${ANNA}"]`, ['proof', 'delegation']],
    ['evidence: {has: [jwt-svid]}', undefined],
  ])('a denial under `%s` says that the client needs %j', (terms, needs) => {
    const decision = policyOf(own(terms)).decide(ask(showing({})));
    expect([decision.effect, decision.needs]).toEqual(['deny', needs]);
  });

  it('evidence that grows too old while a request waits no longer counts', () => {
    const [allowance] = policyOf(own('evidence: {max_age: 1m}')).decide(ask(showing({}))).alternatives!;
    expect([allowance?.isOpenAt(NOW, 0), allowance?.isOpenAt(NOW + 1, 0)]).toEqual([true, false]);
  });

  it('a condition on a claim matches only JWTs from the named issuer, and fails if two such JWTs give different values', () => {
    const policy = policyOf(own(`when: 'claims.github.ref == "refs/heads/main"'`));
    const other = { claims: { ref: 'refs/heads/x' } };
    expect(policy.decide(ask(showing({}))).effect).toBe('allow');
    for (const bad of [
      {},
      showing(other),
      showing({ issuer: 'gitlab' }),
      showing({}, other),
      showing(other, {}),
    ])
      expect(policy.decide(ask(bad)).effect).toBe('deny');
  });

  it.each<[string, Partial<AppraisedEvidence>]>([
    ['bearer: false', { isBearer: true }],
    ['max_age: 1m', { issuedAt: 1 }],
    ['strength: observed', { strength: 'said' }],
    ['has: [oidc], bearer: false', { isBearer: true }],
  ])(
    'denies a request if a condition reads claims from a JWT that violates `evidence: {%s}`, even if other evidence complies',
    (terms, flaw) => {
      const policy = policyOf(own(`evidence: {${terms}}, when: 'claims.github.ref == "refs/heads/main"'`));
      const good = { isBearer: false };
      const svid = { ...good, kind: 'x509-svid', issuer: 'example.org', claims: {} } as const;
      expect(policy.decide(ask(showing(svid, good))).effect).toBe('allow');
      for (const cover of [svid, { ...good, issuer: 'gitlab' }, { ...good, claims: {} }])
        expect(policy.decide(ask(showing(cover, { ...good, ...flaw }))).effect).toBe('deny');
      const readingNone = policyOf(own(`evidence: {${terms}}, when: 'size(subject.claims) == 0'`));
      expect(readingNone.decide(ask(showing({ ...good, issuer: 'gitlab' }, flaw))).effect).toBe('allow');
    },
  );

  const evidenceSources: EvidenceSource[] = [
    { kind: 'x509-svid', issuer: 'example.org', strength: SVID_STRENGTH, claims: [], isForSubjects: false },
    { kind: 'oidc', issuer: 'github', strength: 'said', claims: ['ref'], isForSubjects: false },
  ];
  it.each([
    ['evidence: {has: [jwt-svid]}', 'can produce evidence jwt-svid'],
    ['evidence: {strength: hardware-signed}', 'of strength hardware-signed'],
    ['evidence: {has: [oidc], strength: observed}', 'oidc of strength observed'],
    ['evidence: {issuer: [github, gitlab]}', 'no issuer or trust domain `gitlab`'],
    [`subjects: ["${ANNA}"]`, 'vouches_for: subjects'],
    [`when: 'claims.github.reff == "x"'`, 'reff'],
    [`when: 'claims.gitlab.ref == "x"'`, 'gitlab'],
  ])('rejects a rule with %s if no configured evidence issuer can satisfy it', (terms, words) => {
    expect(refusals(rules(own(terms)))).toBe('');
    expect(refusals(rules(own(terms)), { evidenceSources })).toContain(words);
  });

  it.each([
    'evidence: {}',
    'effect: deny, proof: required',
    `when: 'size(subject.priorActors) > 0'`,
    `when: 'claims.github.run_id == 42'`,
  ])('refuses to load a rule with the invalid identity requirement %s, and reports its line', (terms) => {
    expect(refusals(rules(own(terms)))).toContain('p.yaml:3:');
  });
});

describe('delegated requests, in which an actor calls on behalf of a subject', () => {
  it.each<[string, string, string[]]>([
    ['allow', 'both the actor and the subject are allowed', [own(), people()]],
    ['deny', 'only the actor is allowed', [own()]],
    ['deny', 'only the subject is allowed', [people()]],
    ['deny', 'a rule denies the subject', [own(), people(), people('effect: deny', 'no')]],
    [
      'deny',
      "the subject's rule wants evidence that only the actor has",
      [own(), people('evidence: {strength: observed}')],
    ],
    ['deny', 'the rule for the subject also requires delegation', [own(), people(`subjects: ["${ANNA}"]`)]],
    [
      'allow',
      'the conditions on both actor and subject are true',
      [
        own(`when: 'subject.id == "${ANNA}" && subject.claims.staff.team == "treasury"'`),
        people(`when: 'actor.id == "${W}" && workload.id == "${ANNA}"'`),
      ],
    ],
  ])('the policy decision is %s if %s', (effect, _what, lines) => {
    expect(policyOf(...lines).decide(ask(forAnna)).effect).toBe(effect);
  });

  it('a deny rule for one subject does not affect other subjects or direct calls', () => {
    const policy = policyOf(own(), people(), `{id: no, effect: deny, ${OK}, when: 'subject.id == "${BEN}"'}`);
    expect([{}, forAnna, forBen].map((who) => policy.decide(ask(who)).effect)).toEqual([
      'allow',
      'allow',
      'deny',
    ]);
  });

  it("lists only operations that both actor and subject may use, and explains the subject's rules separately", () => {
    const policy = policyOf(own());
    expect([policy.usableOperations(W, 'k'), policy.usableOperations(W, 'k', ANNA)]).toEqual([['sign'], []]);
    expect(explainText(explainRequest(policy, ask(forAnna)))).toBe(
      "deny: the subject's own rules do not allow it\npolicy h\n  allow a  matches\n  allow a  for the subject, does not match: workload does not match\n",
    );
  });

  it('the policy check gives no unknown-workload warning for a rule that names the user on whose behalf a workload acts', () => {
    const text = rules(own(`subjects: ["${ANNA}"]`), people());
    expect(checkPolicy(policyBytes(text), { knownWorkloads: [W] })).toMatchObject({
      issues: [],
      warnings: [],
    });
  });

  const played = (lines: string[], ...questions: KeyUseQuery[]) => {
    const player = new PolicyReplayer(policyOf(...lines));
    return questions.map((query) => player.play(query).effect).join(' ');
  };
  const once = (by: string) => `limits: [{max: 1, per: 1h, by: ${by}}]`;

  it('a limit with `by: subject` keeps a separate count for each subject', () => {
    expect(played([own(once('subject')), people()], ask(forAnna), ask(forBen), ask(forAnna), ask())).toBe(
      'allow allow deny allow',
    );
  });

  it("counts a delegated request against the limit in the subject's own rule", () => {
    expect(played([own(), people(once('workload'))], ask(forAnna), ask({}, ANNA), ask(forBen))).toBe(
      'allow deny allow',
    );
  });

  it('counts a request only once against the limit of a rule that matches both actor and subject', () => {
    const all = `{id: all, workloads: ["spiffe://example.org/**"], keys: [k], operations: [sign], ${once('key')}}`;
    expect(played([all], ask(forAnna), ask(forAnna))).toBe('allow deny');
  });

  it("requires approval if the actor's or the subject's rule has a quorum, and denies if their quorums differ", () => {
    const quorum = (n: number) => `quorum: {approvals: ${n}, of: g, within: 1h}`;
    const decide = (mine: string, theirs: string) => policyOf(own(mine), people(theirs)).decide(ask(forAnna));
    expect(decide('', quorum(2)).alternatives).toMatchObject([{ rule: 'p', quorum: { approvals: 2 } }]);
    expect(decide(quorum(1), '').alternatives).toMatchObject([{ rule: 'a', quorum: { approvals: 1 } }]);
    expect(decide(quorum(2), quorum(2)).alternatives).toMatchObject([{ quorum: { approvals: 2 } }]);
    expect(decide(quorum(1), quorum(2))).toMatchObject({
      effect: 'deny',
      missing: [expect.stringContaining('different quorums')],
    });
  });
});
