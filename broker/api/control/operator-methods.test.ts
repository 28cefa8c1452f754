import { expect, it, onTestFinished } from 'vitest';
import { callerOf, KeyUseFixture, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import {
  ALICE,
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../test/fakes/key-use/operator-services.ts';

it('denies a single sign-on login whose role could activate a policy', async () => {
  const fixture = new KeyUseFixture();
  onTestFinished(() => fixture.close());
  const login = callerOf(ALICE);
  Object.assign(login.identity.credential, { isFromPeopleCa: true });
  const list = (caller) => callAdmin(operatorServicesOf(fixture), 'ListFreezes', {}, { caller });
  const allow = (methods: string) => policyOf(OPERATORS_POLICY.replace('Admin.*', methods));

  fixture.policy = allow('Admin.ListFreezes');
  expect(await list(login)).toMatchObject({ freezes: [] });
  fixture.policy = allow('Admin.ListFreezes, Admin.ActivatePolicy');
  expect(await list(callerOf(ALICE))).toMatchObject({ freezes: [] });
  await expect(list(login)).rejects.toThrow('a login cannot hold a role with Admin.ActivatePolicy');
  expect(fixture.log.refusals).toMatchObject([{ subject: ALICE, reason: 'POLICY_DENIED' }]);
});
