import { describe, expect, it } from 'vitest';
import { appraised } from '../../test/fakes/identity/attested.ts';
import { OK, policyBytes, refusals, rules } from '../../test/fakes/policy/rule-lines.ts';
import { explainRequest, explainText } from '../replay/explain.ts';
import { readSources } from '../rule/read-sources.ts';
import { describedFacts, describedIdentity, recordedAttested } from '../schema/identity-schema.ts';
import { compilePolicy } from './compile.ts';

const W = 'spiffe://example.org/w';
const NOW = appraised().issuedAt;
const PCR = 'ab'.repeat(32);
const svid = { kind: 'x509-svid', age: '50m' };
const jwt = { issuer: 'github', age: '50m', claims: { ref: 'main' } };
const tpm = { kind: 'tpm', issuer: 'fleet', claims: { ek: 'e1', pcr7: PCR } };
const oldTpm = { ...tpm, age: '11m' };
const lab = { ...tpm, issuer: 'lab' };
const nitro = { kind: 'nitro', issuer: 'enclave', claims: { pcr0: PCR } };
const MEASURED = `when: 'claims.fleet.ek in ["e1"] && claims.fleet.pcr7 == "${PCR}"'`;

const policyOf = (...terms) =>
  compilePolicy(policyBytes(rules(...terms.map((one, i) => `{id: r${i}, ${OK}, ${one}}`))), { hash: 'h' });
const factsOf = (evidence) => describedFacts(describedIdentity.parse({ evidence }), W, NOW);
const ask = (...evidence) => ({
  spiffeId: W,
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
    ...factsOf(evidence),
  },
});
const effect = (terms, ...evidence) => policyOf(terms).decide(ask(...evidence)).effect;

describe.each(['has: [tpm], ', 'issuer: [fleet], ', 'strength: hardware-signed, ', ''])(
  'a rule that checks TPM PCR values and limits the age of the evidence with `evidence: {%smax_age}`',
  (asked) => {
    const terms = `evidence: {${asked}max_age: 10m}, ${MEASURED}`;

    it('allows fresh TPM evidence, alone or together with an older SVID or JWT', () => {
      for (const other of [[svid], [jwt], [], [svid, lab], [svid, nitro]])
        expect(effect(terms, ...other, tpm)).toBe('allow');
    });

    it('reports stale TPM evidence even if other evidence is fresh', () => {
      for (const other of [{ kind: 'x509-svid' }, lab, nitro]) {
        const query = ask(other, oldTpm);
        const words = 'evidence tpm is too old: issued 11m ago, and max_age is 10m';
        expect(policyOf(terms).decide(query).missing.join()).toContain(words);
        expect(explainText(explainRequest(policyOf(terms), query))).toContain(words);
      }
    });

    it('denies TPM evidence from another issuer, with a wrong or missing PCR value, or contradicted by a second TPM', () => {
      const changed = { ...tpm, claims: { ek: 'e1', pcr7: 'cd' } };
      for (const bad of [[], [lab], [changed], [{ ...tpm, claims: { ek: 'e1' } }], [tpm, changed]])
        expect(effect(terms, svid, ...bad)).toBe('deny');
    });
  },
);

it('a denial says that the required TPM evidence is missing', () => {
  const { missing } = policyOf(`evidence: {has: [tpm]}, ${MEASURED}`).decide(ask(svid));
  expect(missing).toEqual([expect.stringContaining('evidence tpm is missing')]);
});

it.each(['bearer: false', 'max_age: 10m', 'strength: observed'])(
  "a JWT that fails a rule's requirement `evidence: {%s}` is still denied when presented with TPM evidence that meets it",
  (term) => {
    expect(effect(`evidence: {${term}}`, jwt, tpm)).toBe('deny');
    expect(effect(`evidence: {${term}}`, tpm)).toBe('allow');
    expect(
      effect(`evidence: {${term}}, when: 'claims.github.ref == "main" && claims.fleet.ek == "e1"'`, jwt, tpm),
    ).toBe('deny');
  },
);

it.each([
  'evidence: {issuer: [github]}',
  `evidence: {issuer: [github], max_age: 1h}, when: '"github" in claims && claims["github"].ref == "main"'`,
  `evidence: {has: [oidc], issuer: [github]}, when: 'claims.exists(name, name == "github")'`,
])(
  'a caller with a valid JWT is still allowed after adding stale TPM evidence, under the rule %s',
  (terms) => {
    expect([effect(terms, jwt), effect(terms, jwt, oldTpm)]).toEqual(['allow', 'allow']);
  },
);

it("requires all presented evidence to meet the rule's `evidence` settings if its condition can read any issuer's claims", () => {
  const terms = `evidence: {has: [tpm], issuer: [fleet]}, when: 'claims.exists(n, claims[n].ek == "e1")'`;
  expect([effect(terms, tpm), effect(terms, tpm, lab)]).toEqual(['allow', 'deny']);
});

it('a deny rule on a PCR value denies TPMs that report or omit it, but not callers without evidence from that issuer', () => {
  const policy = policyOf('', `effect: deny, when: 'has(claims.fleet) && claims.fleet.pcr7 == "${PCR}"'`);
  const effects = [[tpm], [{ ...tpm, claims: { ek: 'e1' } }], [lab], []].map(
    (one) => policy.decide(ask(svid, ...one)).effect,
  );
  expect(effects).toEqual(['deny', 'deny', 'allow', 'allow']);
});

it('rejects a condition whose PCR value has a 0x prefix or upper-case hex, and suggests the correct form', () => {
  const evidenceSources = [
    { kind: 'tpm', issuer: 'fleet', strength: 'hardware-signed', claims: ['pcr7'], isForSubjects: false },
  ];
  const check = (test) =>
    refusals(rules(`{id: a, ${OK}, when: 'claims.fleet.pcr7 ${test}'}`), { evidenceSources });
  expect(check(`== "${PCR}"`)).toBe('');
  for (const test of [`== "0x${PCR}"`, `in ["${PCR}", "${PCR.toUpperCase()}"]`])
    expect(check(test)).toContain(`write ${PCR}`);
});

it('reads hardware evidence back from an audit entry', () => {
  const { attested } = factsOf([svid, tpm, nitro]);
  expect(recordedAttested.parse(JSON.parse(JSON.stringify(attested))).evidence).toEqual(attested.evidence);
});

it.each([
  ['has(claims.a) && claims["b-1"].x == subject.claims.c.x', ['a', 'b-1'], false],
  ['"a" in claims || "x" in claims.b', ['b'], false],
  ['claims.exists(n, true)', [], true],
  ['"x" in claims[key.name]', [], true],
  ['(claims).a.x == ""', [], true],
])('finds the evidence issuers whose claims the condition %s reads', (text, named, mayReadAny) => {
  expect(readSources([text])).toEqual({ named: new Set(named), mayReadAny });
});

it('a denial has `exceededMaxAge` only if new hardware evidence would help', () => {
  const exceeded = (query) => policyOf('evidence: {max_age: 10m}').decide(query).exceededMaxAge;
  expect(exceeded(ask(oldTpm))).toBe('10m');
  expect(exceeded(ask(jwt, oldTpm))).toBeUndefined();
  const uncertain = ask(oldTpm);
  uncertain.decisionInputs.clockDoubtMs = Number.POSITIVE_INFINITY;
  expect(exceeded(uncertain)).toBeUndefined();
});
