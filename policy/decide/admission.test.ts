import { expect, it } from 'vitest';
import { file, GROUPS, NOW, PEOPLE, QUORUM, RULE, SETTLE } from '../../test/fakes/approvals/quorum-policy.ts';
import { ANNA, actingFor, appraised } from '../../test/fakes/identity/attested.ts';
import { compilePolicy } from './compile.ts';

const TAG = 'claims.github.ref.startsWith("refs/tags/")';
const job = (claims: object, more = {}) => ({
  evidence: ['oidc'],
  attested: { evidence: [appraised({ claims, ...more })] },
});
const RELEASE = job({ ref: 'refs/tags/v1', environment: 'release' });
const PULL_REQUEST = job({ ref: 'refs/pull/9/merge' });
const allow = (terms: object) => ({ ...RULE, quorum: { ...QUORUM, bind: 'none' }, ...terms });
const deny = (terms: object) => ({ ...RULE, id: 'no', effect: 'deny', ...terms });

function admits(rules: readonly object[], caller: object, rule: string = RULE.id, otherClaims = []): boolean {
  const text = file({ approvers: PEOPLE, groups: GROUPS, rules });
  const policy = compilePolicy(text, { hash: 'h', isInForce: true });
  const request = {
    now: NOW,
    clockDoubtMs: 0,
    bytes: 0,
    content: 'none',
    version: 0,
    peerAddress: '10.0.0.1',
  };
  const decisionInputs = { ...request, ...caller };
  return policy.admitsCaller(
    { spiffeId: SETTLE, key: RULE.keys[0], operation: 'sign', algorithm: 'ES256', decisionInputs },
    rule,
    otherClaims,
  );
}

it.each([
  TAG,
  'claims.github.ref.matches("^refs/tags/v\\\\d+$") && request.bytes > 0',
  `request.bytes > 0 && ${TAG}`,
  'claims.github.environment == "release" && request.bytes > 0',
  `!(request.bytes == 0 || !${TAG})`,
  `${TAG} ? request.bytes > 0 : false`,
  `${TAG} && now.getFullYear() == 2020`,
  `${TAG} || request.operation == "verify"`,
])('tells a release job from a pull request under `when: %s`', (when) => {
  expect(admits([allow({ when })], RELEASE)).toBe(true);
  expect(admits([allow({ when })], PULL_REQUEST)).toBe(false);
});

it.each([
  [allow({ when: 'claims.github.ref == "refs/tags/" + request.digest' })],
  [allow({ when: 'request.bytes > 0 && claims.github.ref.endsWith(request.digest)' })],
  [allow({ when: 'claims.github[request.digest] == "release"' })],
  [allow({}), deny({ when: 'claims.github.ref != "refs/tags/" + request.digest' })],
])("needs the requester's value of a claim that a condition compares with the request: %#", (...rules) => {
  expect(admits(rules, RELEASE, RULE.id, [['gitlab', 'ref']])).toBe(true);
  expect(admits(rules, PULL_REQUEST, RULE.id, [['github', 'ref']])).toBe(false);
});

it('needs no such value of any other claim', () => {
  const rule = allow({ when: `${TAG} && claims.github.environment == request.digest` });
  expect(admits([rule], RELEASE, RULE.id, [['github', 'ref']])).toBe(true);
});

it('admits a caller past a deny rule only under an emergency rule that overrides it', () => {
  const rules = (more: object) => [allow({ emergency: true }), deny({ when: TAG, ...more })];
  expect(admits(rules({ 'except-emergency': true }), RELEASE)).toBe(true);
  expect(admits(rules({}), RELEASE)).toBe(false);
});

it('does not need the statement that came with the request', () => {
  const rule = allow({
    statements: [{ issuer: 'build', subject: 'request.digest' }],
    when: `${TAG} && claims.build.ref == claims.github.ref`,
  });
  expect(admits([rule], RELEASE)).toBe(true);
  expect(admits([rule], PULL_REQUEST)).toBe(false);
});

it.each([`!${TAG}`, `request.operation == "sign" && !${TAG}`, 'claims.github.environment != "release"'])(
  'obeys a deny rule with `when: %s`',
  (when) => {
    expect(admits([allow({}), deny({ when })], RELEASE)).toBe(true);
    expect(admits([allow({}), deny({ when })], PULL_REQUEST)).toBe(false);
  },
);

it.each([
  ['its issuer', [allow({ evidence: { issuer: ['gitlab'] } })]],
  ['missing evidence', [allow({ evidence: { has: ['tpm'] } })]],
  ['its address', [allow({ networks: ['192.0.2.0/24'] })]],
  ['a denied address', [allow({}), deny({ networks: ['10.0.0.0/8'] })]],
  ['an unconditional deny rule', [allow({}), deny({})]],
  ['a condition, although another rule admits it', [allow({ when: `!${TAG}` }), { ...RULE, id: 'other' }]],
])('denies a caller for %s', (_, rules) => {
  expect(admits(rules, RELEASE)).toBe(false);
});

const NIGHT = [{ days: 'mon-fri', from: '01:00', to: '02:00', zone: 'UTC' }];
it.each([
  ['after hours', [allow({ windows: NIGHT })]],
  ['during the window of a deny rule', [allow({}), deny({ windows: [{ ...NIGHT[0], to: '23:00' }] })]],
  ['without a proof, and with old evidence', [allow({ proof: 'required', evidence: { max_age: '1m' } })]],
  ['beside a denial of other content', [allow({}), deny({ when: 'request.bytes < 9' })]],
  ['beside a denial of another algorithm', [allow({}), deny({ algorithms: ['ES384'] })]],
  ['beside a denial of another address', [allow({}), deny({ networks: ['192.0.2.0/24'] })]],
  ['that acts for no subject now', [allow({ subjects: [ANNA], when: 'subject.claims.team == "treasury"' })]],
  ['whose rules are all gone', []],
])('admits a caller %s', (_, rules) => {
  expect(admits(rules, RELEASE)).toBe(true);
});

it('applies the remaining rules if the rule of the request was renamed', () => {
  expect(admits([allow({ when: TAG })], RELEASE, 'former')).toBe(true);
  expect(admits([allow({ when: TAG })], PULL_REQUEST, 'former')).toBe(false);
});

it("applies the subject's rule too", () => {
  const delegated = { evidence: ['oidc'], attested: actingFor(ANNA) };
  const rules = (team: string) => [
    { ...RULE, id: 'agent', subjects: [ANNA] },
    allow({ workloads: [ANNA], when: `claims.staff.team == "${team}"` }),
  ];
  expect(admits(rules('treasury'), delegated)).toBe(true);
  expect(admits(rules('sales'), delegated)).toBe(false);
});
