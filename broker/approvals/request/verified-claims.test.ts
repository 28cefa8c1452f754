import { expect, test } from 'vitest';
import { claimSetsOf, claimsForApprovers, isSameRun } from './verified-claims.ts';

const approvers = [
  { id: 'alice', alsoActsAs: [{ issuer: 'github', claim: 'actor', value: 'alice' }] },
  { id: 'bob' },
];
const run = (claims = {}) => [{ issuer: 'github', claims: { sha: 'abc', actor: 'carol', ...claims } }];

test.each([
  ['an unbound claim', { run_attempt: '2' }, true],
  ['a bound claim', { sha: 'def' }, false],
  ['its actor, who is an approver', { actor: 'alice' }, false],
])('a retry that differs in %s (%j) may get the approved result: %s', (_, claims, isSame) => {
  expect(isSameRun({ bind: ['sha'] }, approvers, run(), run(claims))).toBe(isSame);
});

test('approvers see both values if two tokens disagree', () => {
  expect(claimsForApprovers([...run(), ...run({ sha: 'def' })])).toMatchObject({ sha: 'abc, def' });
});

test("a subject's claim cannot pass for the workload's", () => {
  const evidence = { kind: 'oidc', issuer: 'staff', claims: { sha: 'abc' } };
  expect(claimsForApprovers(claimSetsOf({ onBehalfOf: { evidence } }))).toEqual({
    'issued by': 'staff',
    'staff:sha': 'abc',
  });
});
