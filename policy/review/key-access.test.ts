import { generateKeyPairSync } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { guardingOnly } from '../../test/fakes/policy/lifecycle-methods.ts';
import { loadPolicy } from '../load/load.ts';
import { AccessModel } from './access-model.ts';
import { reviewAccess } from './access-review.ts';
import { accessToKey } from './key-access.ts';
import { keysOf } from './key-users.ts';
import { accessOfPerson } from './person-access.ts';

const id = (path: string) => `spiffe://example.org/${path}`;
const API = id('w/api');
const ROOT = id('human/root');
const NOON = Date.parse('2026-03-02T12:00:00Z');
const ABILITIES = ['k', 'pay/k'].flatMap((key) =>
  ['sign', 'verify'].map((operation) => ({ key, operation, algorithms: ['ES256'], rawSigning: false })),
);
const PEOPLE = {
  approvers: ['ann', 'bob', 'cy'].map((name) => {
    const jwk = generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' });
    const keys = [{ method: 'jws', publicKey: JSON.stringify(jwk) }];
    return { id: name, spiffeId: id(`approver/${name}`), keys };
  }),
  groups: { release: ['ann', 'bob'], security: ['cy'] },
};
const TWO = { approvals: 2, of: 'release', within: '1h' };
const SECURITY = { approvals: 1, of: 'security', within: '1h' };

function modelOf(rules: object[], more: object = {}, freezes: string[] = []): AccessModel {
  const filled = rules.map((rule, i) => ({
    id: `r${i}`,
    workloads: [API],
    keys: ['k'],
    operations: ['sign'],
    ...rule,
  }));
  const text = JSON.stringify({ version: 1, ...PEOPLE, rules: filled, ...more });
  const tenantFile = 'tenants' in more ? '\n--- # tenant pay\n' : '';
  const loaded = loadPolicy(Buffer.from(text + tenantFile), { administrators: [ROOT] });
  expect(loaded.issues).toEqual([]);
  const frozen = freezes.map((one) => ({ kind: one.split(' ')[0], subject: one.split(' ')[1] }));
  return new AccessModel(loaded, { abilities: ABILITIES, frozen, now: NOON });
}
const review = (...given: Parameters<typeof modelOf>) => accessToKey(modelOf(...given), 'k');
const role = (name: string, ...methods: string[]) => ({
  id: name,
  members: [id(`human/${name}`)],
  allow: { methods },
});
const namesOf = ({ holders }) => holders.map(({ identity }) => identity.split('/').at(-1));

describe('the users of a key', () => {
  it('have the conditions of their rule, and exclude other keys, expired rules and denied operations', () => {
    const { workloads } = review([
      {
        operations: ['sign', 'verify'],
        limits: [{ max: 5, per: '1h', by: 'key' }],
        proof: 'required',
        alternatives: ['r2', 'r4'],
      },
      { keys: ['pay/k'] },
      { 'not-after': '2026-03-01T00:00:00Z' },
      { effect: 'deny', operations: ['verify'] },
      { windows: [{ from: '01:00', to: '02:00', zone: 'UTC' }], alternatives: ['r0', 'r2'] },
    ]);
    expect(workloads).toMatchObject([
      {
        identity: API,
        operations: ['sign'],
        conditions: [
          'at most 5 per 1h by key',
          "a proof by the workload's key",
          'r2 or r4 may serve instead, on other terms',
        ],
        stoppedBy: [],
      },
      { rule: 'r4', stoppedBy: ['closed at this time'] },
    ]);
  });

  it.each([
    ['w/*', 'w/0', 1],
    ['w/*', 'w/*', 0],
    ['w/**', 'w/*', 1],
    ['w/**', 'w/*/**', 1],
    ['w/**', '**', 0],
  ])('include the wildcard %s beside a deny rule for %s %i times', (allowed, denied, count) => {
    const { workloads } = review([{ workloads: [id(allowed)] }, { effect: 'deny', workloads: [id(denied)] }]);
    const row = { identity: id(allowed), isWildcard: true, conditions: ['unless r1 denies it'] };
    expect(workloads).toMatchObject(new Array(count).fill(row));
  });

  it('name the frozen and cut-off matches of a wildcard, and the freezes that depend on the request', () => {
    const freezes = [
      `workload ${API}`,
      `workload ${ROOT}`,
      `cut-off ${id('w/b')}@2026-03-01T00:00:00.000Z`,
      'token a',
    ];
    expect(review([{ workloads: [id('w/*')] }], {}, freezes)).toMatchObject({
      workloads: [{ frozenMatches: [API], cutOff: [id('w/b')], stoppedBy: [] }],
      otherFreezes: [{ kind: 'token', subject: 'a' }],
    });
  });
});

it.each([
  [`workload ${API}`, {}, 'workload'],
  ['trust-domain example.org', {}, 'trust-domain'],
  ['key k', {}, 'key'],
  ['rule r0', {}, 'rule'],
  ['approver ann', { quorum: TWO }, 'approver'],
  [`workload ${id('approver/bob')}`, { quorum: TWO }, 'approver'],
  ['issuer github', { evidence: { issuer: ['github'] } }, 'issuer'],
  [`subject ${id('user')}`, { subjects: [id('user')] }, 'subject'],
  ['approver ann', { quorum: { ...TWO, approvals: 1 } }, undefined],
  ['issuer github', { evidence: { issuer: ['github', 'gitlab'] } }, undefined],
  ['key pay/k', {}, undefined],
])('every review agrees on the freeze of %s under a rule with %j', (freeze, rule, kind) => {
  const model = modelOf([rule], {}, [freeze]);
  const [permission] = model.permissions.of(API);
  const [{ stoppedBy }] = accessToKey(model, 'k').workloads;
  expect(stoppedBy).toEqual(kind ? [expect.stringContaining(kind)] : []);
  expect(model.reachOf(API, permission, { from: NOON, to: NOON + 1000 }).stoppedBy).toBe(stoppedBy[0] ?? '');
  expect(keysOf(model, API, [permission]).usable).toEqual(kind ? [] : ['k']);
  const { unused } = reviewAccess(model, { workloads: [], usage: [], rules: new Map() });
  expect(unused).toMatchObject([{ frozen: kind ? [kind] : [] }]);
});

describe('the managers of a key', () => {
  const roles = [role('op', 'Admin.RotateKey'), role('ed', 'Admin.ReloadPolicy'), role('aud', 'Audit.*')];

  it('are the administrators and the roles with the method', () => {
    const { rotate, destroy, changeRules } = review([{}], { roles }, [`workload ${id('human/op')}`]);
    expect([rotate, destroy, changeRules].map(namesOf)).toEqual([['root', 'op'], ['root'], ['root', 'ed']]);
    expect(rotate.holders).toMatchObject([{ isAdministrator: true, frozen: [] }, { frozen: ['workload'] }]);
  });

  it('need the approvals that the broker asks for, and cannot use the policy file under governance', () => {
    const lifecycle = [
      { id: 'new', ...guardingOnly('Admin.CreateKey'), quorum: TWO },
      { id: 'elsewhere', methods: ['Admin.DestroyKeyVersion'], keys: ['pay/*'], quorum: TWO },
    ];
    const found = review([{ quorum: TWO }], { roles, lifecycle, governance: SECURITY });
    expect(found).toMatchObject({
      rotate: { approvalRules: ['new'], withoutApproval: ['Admin.ActivateKeyVersion'] },
      destroy: { approvalRules: [] },
      changeRules: { approvalRules: ['governance'], withoutApproval: [] },
      approvals: [
        { rule: 'governance', neededTo: ['changeRules'], approvers: [{ id: 'cy' }] },
        { rule: 'new', neededTo: ['rotate'] },
        { rule: 'r0', neededTo: ['use'], approvers: [{ id: 'ann' }, { id: 'bob' }] },
      ],
    });
    expect(namesOf(found.changeRules)).toEqual(['root']);
  });

  it("include a tenant's owners only for the tenant's keys", () => {
    const tenants = [{ id: 'pay', prefix: 'pay', owners: [id('human/owner')], workloads: [id('pay/**')] }];
    const model = modelOf([{}], { tenants });
    const powersOver = (key: string) => {
      const { rotate, destroy, changeRules } = accessToKey(model, key);
      return [rotate, destroy, changeRules].map(namesOf);
    };
    expect(powersOver('k')).toEqual(new Array(3).fill(['root']));
    expect(powersOver('pay/k')).toEqual(new Array(3).fill(['root', 'owner']));
  });
});

it('counts no vote of an approver who has no key for the methods of a quorum', () => {
  const { x } = generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' });
  const blob = Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), Buffer.from(x, 'base64url')]);
  const keys = [{ method: 'sshsig', publicKey: `ssh-ed25519 ${blob.toString('base64')}` }];
  const approvers = [...PEOPLE.approvers, { id: 'dee', keys }];
  const quorum = { ...SECURITY, methods: ['sshsig'] };
  const model = modelOf([{ quorum }], { approvers, groups: { security: ['cy', 'dee'] } }, ['approver dee']);
  expect(model.approvals()).toMatchObject([{ canBeMet: false }]);
  expect(accessOfPerson(model, model.people.find('cy')).votes).toMatchObject([
    { stoppedBy: ['the approver has no key for sshsig'] },
  ]);
});
