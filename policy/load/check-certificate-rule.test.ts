import { expect, test } from 'vitest';
import { profileOf } from '../../test/fakes/policy/tenant-policy.ts';
import { loadPolicy } from './load.ts';

const RULE = {
  id: 'web',
  workloads: ['spiffe://example.org/web'],
  keys: ['ca'],
  operations: ['sign-certificate'],
};

function load(terms: object, profiles: readonly string[], isInForce = false) {
  const certificateProfiles = profiles.map((id) => profileOf(id));
  const policy = { version: 1, certificateProfiles, rules: [{ ...RULE, ...terms }] };
  return loadPolicy(Buffer.from(JSON.stringify(policy)), { isInForce });
}

test.each([
  [{}, [], 'define a profile in `certificateProfiles`'],
  [{}, ['root'], 'add `certificate: { profiles: [root] }`'],
  [{ emergency: true }, ['root'], 'add `certificate: { profiles: [root] }`'],
  [{}, ['leaf', 'sub-ca'], '`certificate: { profiles: [ID] }` with those that it needs of leaf, sub-ca'],
  [{ when: 'request.x509.profile == "leaf"' }, ['leaf', 'sub-ca'], 'add `certificate: { profiles: [leaf] }`'],
])('refuses an allow rule with %j and no profiles of %j, and gives the edit', (terms, profiles, edit) => {
  expect(load(terms, profiles).issues).toMatchObject([{ message: expect.stringContaining(edit) }]);
  expect(load(terms, profiles, true)).toMatchObject({
    issues: [],
    tolerated: [{ issue: { message: expect.stringContaining(edit) } }],
    rules: [{ id: 'web' }],
  });
});

test.each([[['*']], [[]], [['ro*']]])('takes no %j for a list of profiles', (profiles) => {
  expect(load({ certificate: { profiles } }, ['root']).issues).not.toEqual([]);
});

test('accepts an allow rule that names its profiles', () => {
  expect(load({ certificate: { profiles: ['root'] } }, ['root', 'sub-ca']).issues).toEqual([]);
});

test('lets a deny rule cover every profile', () => {
  expect(load({ effect: 'deny', operations: ['all'] }, ['root']).issues).toEqual([]);
});
