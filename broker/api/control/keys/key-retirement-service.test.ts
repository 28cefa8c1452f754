import { expect, it, onTestFinished } from 'vitest';
import { KeyUseFixture, policyOf } from '../../../../test/fakes/key-use/key-use-fixture.ts';
import {
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../../test/fakes/key-use/operator-services.ts';
import { isRetired } from '../../../state/tables/key-rows.ts';

it('RetireKeyVersions rejects bad input, works in pages, and leaves active versions', async () => {
  const fixture = new KeyUseFixture();
  onTestFinished(() => fixture.close());
  const { catalog, administration } = fixture;
  const key = 'app/jwt';
  await fixture.create(key, 'ES256');
  for (let version = 2; version <= 19; version++)
    await catalog.changeStates([await administration.prepareNext(key, [])], 'active');
  const old = catalog.versions(key).slice(0, 17);
  await catalog.changeStates(old, 'deactivated', [], undefined, { stateSince: '2020-01-01T00:00:00.000Z' });
  fixture.policy = policyOf(OPERATORS_POLICY);
  const retire = (more: object) =>
    callAdmin(operatorServicesOf(fixture), 'RetireKeyVersions', {
      key,
      olderThanSeconds: 60,
      reason: 'old',
      ...more,
    });

  for (const bad of [{ reason: '' }, { olderThanSeconds: 0 }, { key: 'app/typo' }])
    await expect(retire(bad)).rejects.toMatchObject({ reason: 'REQUEST_INVALID' });
  expect(await retire({})).toMatchObject({ more: true });
  expect(await retire({ afterVersion: 16 })).toMatchObject({
    more: false,
    versions: [
      { version: 17, leftBecause: '' },
      { version: 18, leftBecause: expect.stringContaining('still active') },
    ],
  });
  await catalog.reload();
  expect(catalog.versions(key).filter(isRetired)).toHaveLength(17);
});
