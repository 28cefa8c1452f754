import { expect, test } from 'vitest';
import { OK, policyBytes, refusals, rules } from '../../test/fakes/policy/rule-lines.ts';
import { loadPolicy } from '../load/load.ts';
import { describedFacts, describedIdentity } from '../schema/identity-schema.ts';
import { authorityOf } from './authority.ts';
import { compilePolicy } from './compile.ts';

const W = 'spiffe://example.org/w';
const now = Date.parse('2026-06-01T00:00:00Z');
const subject = `sha256:${'ab'.repeat(32)}`;
const built = { issuer: 'build', subject, claims: { by: 'ci' } };
const BUILT = 'statements: [{issuer: build, subject: request.digest, max_age: 1h}]';
const text = (terms) => rules(`{id: r, ${OK}, ${terms}}`);
const decide = (terms, identity) =>
  compilePolicy(policyBytes(text(terms)), { hash: 'h' }).decide({
    spiffeId: W,
    operation: 'sign',
    key: 'k',
    algorithm: 'ES256',
    decisionInputs: {
      now,
      clockDoubtMs: 0,
      bytes: 32,
      content: 'digest',
      version: 0,
      peerAddress: '',
      ...describedFacts(describedIdentity.parse({ statements: [built], ...identity }), W, now),
    },
  });

test.each(['bearer: false', 'max_age: 10m', 'strength: observed', 'issuer: [build]'])(
  "a signed build statement does not satisfy a rule's requirement on the caller's identity, `evidence: {%s}`",
  (term) => {
    const identity = { evidence: [{ issuer: 'github', age: '50m' }] };
    expect(decide(BUILT, identity).effect).toBe('allow');
    expect(decide(`${BUILT}, evidence: {${term}}`, identity).effect).toBe('deny');
  },
);

test("a condition can read a signed statement's claims only if its rule requires that statement", () => {
  const when = `when: 'claims.exists(name, claims[name].by == "ci")'`;
  expect(decide(`${BUILT}, ${when}`, {}).effect).toBe('allow');
  expect(decide(when, {}).effect).toBe('deny');
});

test('denies if the required claim is only in an in-toto statement that is too old, even if its issuer also signed a recent one', () => {
  const statements = [
    { ...built, age: '2h' },
    { ...built, claims: { by: 'laptop' } },
  ];
  expect(decide(`${BUILT}, when: 'claims.build.by == "ci"'`, { statements }).effect).toBe('deny');
});

test('an artefact identified by two digests needs one statement that lists both, not one statement for each', () => {
  const sha512 = `sha512:${'cd'.repeat(64)}`;
  const both = `${subject}+${sha512}`;
  const effect = (...listed) =>
    decide(`statements: [{issuer: build, subject: '"${both}"'}]`, {
      statements: listed.map((one) => ({ ...built, subject: one })),
    }).effect;
  expect(effect(both)).toBe('allow');
  expect([effect(subject), effect(sha512), effect(subject, sha512)]).toEqual(['deny', 'deny', 'deny']);
});

test('a signed in-toto statement stops satisfying a rule if it becomes older than `max_age` while the request waits', () => {
  const [{ isOpenAt }] = decide(BUILT, {}).alternatives;
  expect([isOpenAt(now + 3_600_000, 0), isOpenAt(now + 3_600_000, 1)]).toEqual([true, false]);
});

test("the rule settings that an approval depends on include the rule's build provenance requirements, if it has any", () => {
  const authority = (terms) => authorityOf(loadPolicy(policyBytes(text(terms)), { file: 'p' }), 'r', W, 'k');
  expect(authority('proof: required')).toContain('"identity":{"needsProof":true}');
  expect(authority(BUILT)).not.toBe(authority(BUILT.replace('1h', '2h')));
});

test.each([
  [`when: 'claims.build.by == "ci"'`, /only in an allow rule with `statements/],
  [`effect: deny, when: 'claims["build"].by != "ci"'`, /only in an allow rule/],
  [`effect: deny, ${BUILT}`, /deny rule cannot have `statements`/],
  ['statements: [{issuer: build}]', /subject.* is missing/],
  ['statements: [{issuer: other, subject: request.digest}]', /has no source/],
  ['statements: [{issuer: build, subject: claims.build.by}]', /cannot read the claims/],
  ['statements: [{issuer: build, subject: request.dsse.subject}]', /only for `sign-dsse`/],
  ['evidence: {issuer: [build]}', /has no issuer/],
  [BUILT.replace(']', ', {issuer: build, subject: request.digest}]'), /each issuer only once/],
  [BUILT, /no verified time/],
])(
  'rejects a policy rule with an invalid requirement for signed in-toto statements: %s',
  (terms, message) => {
    const evidenceSources = [
      { kind: 'statement', issuer: 'build', strength: 'said', claims: ['by'], isUndated: true },
    ];
    expect(refusals(text(terms), { evidenceSources })).toMatch(message);
  },
);

test.each([
  ['another source', { statements: [{ ...built, issuer: 'scan' }] }, 'no statement from build lists'],
  ['another artefact', { digest: `sha256:${'cd'.repeat(32)}` }, 'no statement from build lists'],
  [
    'an empty subject',
    { statements: [{ ...built, subject: '' }] },
    'the subject for a statement from build is not',
  ],
  [
    'a SHA-1 subject',
    { statements: [{ ...built, subject: `sha1:${'ab'.repeat(20)}` }] },
    'is not one artefact',
  ],
  ['an age over `max_age`', { statements: [{ ...built, age: '2h' }] }, 'is too old'],
])('denies a request whose statement has %s', (_, identity, why) => {
  expect(decide(BUILT, identity)).toMatchObject({ effect: 'deny', missing: [expect.stringContaining(why)] });
});

test('denies if the expression for the subject fails', () => {
  expect(decide('statements: [{issuer: build, subject: claims.github.image}]', {})).toMatchObject({
    effect: 'deny',
    missing: [expect.stringContaining('is not known')],
  });
});

test.each(['oidc', 'nitro'])(
  "the %s evidence that supplies a statement's subject must itself meet the rule's `evidence`",
  (kind) => {
    const terms = 'evidence: {max_age: 10m}, statements: [{issuer: build, subject: claims.runner.image}]';
    const withAge = (age) =>
      decide(terms, {
        evidence: [{ issuer: 'gitlab' }, { kind, issuer: 'runner', age, claims: { image: subject } }],
      });
    expect(withAge('1m').effect).toBe('allow');
    expect(withAge('1h')).toMatchObject({ effect: 'deny', missing: [expect.stringContaining('is too old')] });
  },
);
