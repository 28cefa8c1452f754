import { expect, test } from 'vitest';
import { compileExpression } from '../condition/expression.ts';
import { loadPolicy } from './load.ts';

const id = (path: string) => `spiffe://example.org/${path}`;
const load = (policy: object, isInForce = false) =>
  loadPolicy(Buffer.from(JSON.stringify({ version: 1, ...policy })), { peoplePrefix: id('sso'), isInForce });
const role = (member: string, method: string) => ({
  roles: [{ id: 'staff', members: [id(member)], allow: { methods: [method] } }],
});

test.each([
  ['sso/operator/u1', 'Admin.*'],
  ['*/operator/*', 'Admin.ActivatePolicy'],
  ['**', 'Admin.*'],
  ['sso/**', 'Admin.ActivatePolicy'],
])(
  'rejects a role that gives single sign-on users matching %s the administrator-level method %s',
  (member, method) => {
    expect(load(role(member, method)).issues[0]?.message).toContain('as powerful as an administrator');
    expect(load(role(member, method), true).tolerated).toHaveLength(1);
  },
);

test.each([
  ['sso/**', 'Audit.*'],
  ['sso/**', 'Admin.Freeze'],
  ['sso-offline/u1', 'Admin.*'],
])(
  'accepts a role that lets %s call %s, because it gives no single sign-on user administrator rights',
  (member, method) => {
    expect(load(role(member, method)).issues).toEqual([]);
  },
);

test('to prevent self-approval, a single sign-on approver must list the other SPIFFE ID that they use in `alsoRequestsAs`', () => {
  const keys = [
    {
      method: 'sshsig',
      publicKey: 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea',
    },
  ];
  const issues = (also: string) =>
    load({ approvers: [{ id: 'u1', keys, spiffeId: id('sso/a/u1'), alsoRequestsAs: [id(also)] }] }).issues;
  expect(issues('login/u1')).toEqual([]);
  expect(issues('sso/*/u1')[0]?.message).toContain('login ID');
});

test.each([
  ['["staff","auditors"]', true],
  ['auditors', true],
  ['["former-auditors","auditors-to-be"]', false],
  [JSON.stringify(['a","auditors']), false],
  ['[["auditors"],{"auditors":1}]', false],
  ['staff,auditors', false],
  ['["auditors"', false],
])(
  'for the single sign-on `groups` claim %s, the policy condition `hasItem("auditors")` evaluates to %s',
  (groups, value) => {
    const compiled = compileExpression('claims.sso.groups.hasItem("auditors")', 'condition');
    const claims = new Map([['sso', new Map([['groups', groups]])]]);
    expect(compiled.ok && compiled.expression.evaluate({ claims } as never)).toEqual({ ok: true, value });
  },
);

test('recommends hasItem() instead of a substring test on groups', () => {
  const rule = (when: string) => ({
    rules: [{ id: 'r', workloads: [id('login/*')], keys: ['a/b'], operations: ['sign'], when }],
  });
  expect(load(rule('claims.sso.groups.contains("a")')).issues[0]?.message).toContain('hasItem(');
  expect(load(rule('"a" in claims.sso.groups')).issues[0]?.message).toContain('hasItem(');
});
