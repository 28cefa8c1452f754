import { expect, test } from 'vitest';
import { OK, policyBytes, rules } from '../../test/fakes/policy/rule-lines.ts';
import { compilePolicy } from './compile.ts';
import { hasPolicyAccess } from './has-access.ts';

const KEY = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea';
const POLICY = `${rules(`{id: r, ${OK}, proof: required}`)}
roles: [{id: audit, members: ["spiffe://example.org/auditor"], allow: {methods: ["Audit.*"]}}]
approvers: [{id: a, spiffeId: "spiffe://example.org/approver", keys: [{method: sshsig, publicKey: "${KEY}"}]}]
`;

test.each([
  ['w', true],
  ['auditor', true],
  ['approver', true],
  ['unnamed', false],
])('the identity %s has access through a rule, a role or an enrolment: %s', (name, hasAccess) => {
  const policy = compilePolicy(policyBytes(POLICY), { hash: 'h' });
  expect(hasPolicyAccess(policy, `spiffe://example.org/${name}`, 0)).toBe(hasAccess);
});
