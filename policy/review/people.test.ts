import { generateKeyPairSync } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { loadPolicy } from '../load/load.ts';
import { People } from './people.ts';

const id = (path: string) => `spiffe://example.org/${path}`;

function approver(name: string, more: object = {}) {
  const jwk = generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' });
  return { id: name, keys: [{ method: 'jws', publicKey: JSON.stringify(jwk) }], ...more };
}

function peopleOf(approvers: object[], { administrators = [], loginRoles = [] } = {}): People {
  const loaded = loadPolicy(Buffer.from(JSON.stringify({ version: 1, rules: [], approvers })), {
    administrators,
  });
  expect(loaded.issues).toEqual([]);
  const rules = loginRoles.map((role) => ({
    id: `sso.${role}`,
    effect: 'allow',
    operations: ['sign-certificate'],
    workloads: [{ text: id('login/*'), segments: ['example.org', 'login', '*'], exact: false }],
    dynamic: {
      when: `claims.sso.groups.hasItem("g") && request.x509.uri == ["${id(`sso/${role}/`)}" + workload.path[1]]`,
    },
  }));
  return new People({ ...loaded, rules });
}

const othersOf = (person) => person.alsoRequestsAs.map(({ pattern }) => pattern.text);

describe('the names of a person', () => {
  const ann = approver('ann', {
    spiffeId: id('people/a1'),
    alsoRequestsAs: [id('laptop/a1/**'), id('login/u1'), id('ci/release')],
    alsoActsAs: [{ issuer: 'github', claim: 'actor', value: 'Ann' }],
  });
  const bob = approver('bob', { spiffeId: id('people/b1'), alsoRequestsAs: [id('ci/*')] });

  it.each([
    'ann',
    'approver/ann',
    id('people/a1'),
    id('laptop/a1/**'),
    id('laptop/a1/work'),
    id('login/u1'),
    'github:actor=ann',
  ])('include %s', (name) => {
    expect(peopleOf([ann, bob]).find(name)).toMatchObject({
      approver: 'ann',
      ownIds: [id('people/a1')],
      loginIds: [id('login/u1')],
    });
  });

  it('never include a name that is only spelled alike', () => {
    const people = peopleOf([ann, bob], { administrators: [id('people/ann')] });
    expect(people.find(id('people/ann'))).toMatchObject({ approver: undefined, ownIds: [id('people/ann')] });
    for (const name of ['Ann', 'a1', 'approver/Ann', id('people/*'), '']) {
      expect(people.find(name)).toBeUndefined();
    }
    expect(people.all().map(({ name }) => name)).toEqual(['ann', 'bob', id('people/ann')]);
  });

  it('do not merge two approvers who list the same workload', () => {
    const people = peopleOf([ann, bob]);
    expect(people.find(id('ci/release'))?.approver).toBeUndefined();
    expect(people.listing(id('ci/release')).map(({ name }) => name)).toEqual(['ann', 'bob']);
    expect(people.find('ann').alsoRequestsAs.map(({ sharedWith }) => sharedWith)).toEqual([[], [], ['bob']]);
  });

  it('count an administrator once if an approver lists the ID', () => {
    const people = peopleOf([ann], { administrators: [id('people/a1'), id('laptop/a1/root')] });
    expect(people.all().map(({ name }) => name)).toEqual(['ann']);
  });
});

describe('a login rule', () => {
  const loginRoles = ['auditor', 'approver'];
  const account = [id('login/u1'), id('sso/auditor/u1'), id('sso/approver/u1')];

  it.each(account)('ties %s to the other IDs of its account', (name) => {
    const person = peopleOf([], { loginRoles }).find(name);
    expect(person.name).toBe(id('login/u1'));
    expect(person.ownIds.toSorted()).toEqual(account.toSorted());
  });

  it('ties nothing that it does not name', () => {
    expect(peopleOf([], { loginRoles }).find(id('people/u1')).ownIds).toEqual([id('people/u1')]);
    expect(peopleOf([]).find(id('sso/auditor/u1')).loginIds).toEqual([]);
  });

  it('makes the account an approver’s own if `spiffeId` is one of its IDs', () => {
    const ann = approver('ann', { spiffeId: id('sso/approver/u1'), alsoRequestsAs: [id('login/u1')] });
    const person = peopleOf([ann], { loginRoles }).find(id('sso/auditor/u1'));
    expect(person.approver).toBe('ann');
    expect(person.ownIds.toSorted()).toEqual(account.toSorted());
    expect(othersOf(person)).toEqual([]);
  });

  it('keeps the account apart if only `alsoRequestsAs` names it', () => {
    const ann = approver('ann', { spiffeId: id('people/a1'), alsoRequestsAs: [id('sso/*/u1')] });
    const person = peopleOf([ann], { loginRoles }).find(id('login/u1'));
    expect(person).toMatchObject({ ownIds: [id('people/a1')], loginIds: [id('login/u1')] });
    expect(othersOf(person)).toEqual([id('sso/*/u1'), ...account]);
  });

  it('does not merge two approvers who have one account', () => {
    const ann = approver('ann', { spiffeId: id('sso/approver/u1') });
    const bob = approver('bob', { spiffeId: id('sso/auditor/u1') });
    const people = peopleOf([ann, bob], { loginRoles });
    expect(people.find('ann').ownIds).toEqual([id('sso/approver/u1')]);
    expect(people.find(id('sso/auditor/u1')).approver).toBe('bob');
    expect(people.find(id('login/u1')).approver).toBeUndefined();
  });
});
