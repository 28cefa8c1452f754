import { afterEach, beforeEach, expect, it } from 'vitest';
import { compilePolicy } from '../../../../policy/decide/compile.ts';
import { KeyUseFixture, policyOf } from '../../../../test/fakes/key-use/key-use-fixture.ts';
import {
  ALICE,
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../../test/fakes/key-use/operator-services.ts';
import type { MembershipControl } from './membership-service.ts';

const KEY = Buffer.alloc(32).toString('base64');
const REQUESTS = {
  AddClusterMember: { origin: 'd', publicKey: KEY, replaces: 'c', reason: 'CHG-1' },
  RemoveClusterMember: { origin: 'c', reason: 'CHG-1' },
};
const membership: MembershipControl = {
  add: async (member) => ({ members: [member], addedAt: 7, removed: undefined }),
  remove: async (origin) => ({ origin, addedMembers: [], isAwaited: false }),
};

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture(['one']);
  const options = { file: 'policy.yaml', hash: 'sha256:first', administrators: [ALICE] };
  fixture.policy = compilePolicy(Buffer.from('version: 1\n'), options);
});
afterEach(() => fixture.close());

const call = (method: string, request: object) =>
  callAdmin(operatorServicesOf(fixture, { membership }), method, request);

it.each(Object.entries(REQUESTS))('%s is audited, and no role can grant it', async (method, request) => {
  await call(method, request);
  expect(fixture.log.entries.at(-1)).toMatchObject({
    operation: `Admin.${method}`,
    performed: 'yes',
    detail: { why: 'CHG-1' },
  });
  await expect(callAdmin(operatorServicesOf(fixture), method, request)).rejects.toThrow('standalone');
  fixture.policy = policyOf(OPERATORS_POLICY);
  await expect(call(method, request)).rejects.toThrow('only for the `administrators`');
  expect(() => policyOf(OPERATORS_POLICY.replace('Admin.*', `Admin.${method}`))).toThrow(method);
});

it.each([
  [{ origin: 'a b' }, 'the origin must'],
  [{ publicKey: 'AAAA' }, 'the public key must'],
  [{ replaces: 'a b' }, 'the origin to replace must'],
  [{ reason: ' ' }, 'a reason is required'],
])('refuses an addition with %j', async (more, why) => {
  await expect(call('AddClusterMember', { ...REQUESTS.AddClusterMember, ...more })).rejects.toThrow(why);
});
