import { expect, it } from 'vitest';
import { findProfile, PROFILE_NAMES } from '../../../hsm-adapters/profiles/profiles.ts';
import { expectUsableStep } from '../../../test/fakes/monitoring/alarms.ts';
import { unobservedRemedy } from './unobserved-remedy.ts';

const remedyOf = (profile: string, isCluster = false) =>
  unobservedRemedy('a', findProfile(profile), isCluster);
const LIMIT_ACCESS = 'docs/guides/reconcile.md#when-nothing-can-be-detected';

it.each(PROFILE_NAMES)(
  'the remedy for a token of profile %s names pages and settings that exist',
  async (name) => {
    for (const step of [...remedyOf(name), ...remedyOf(name, true)]) await expectUsableStep(step as never);
  },
);

it.each([
  ['nethsm', 'docs/hsm/nethsm.md#detect-direct-use'],
  ['luna', 'docs/hsm/luna.md#detect-direct-use'],
  ['yubihsm', 'docs/hsm/yubihsm.md#detect-direct-use'],
  ['cloudhsm', LIMIT_ACCESS],
  ['generic', 'docs/guides/reconcile.md#configure-the-hsms-count'],
])('the remedy for profile %s starts at %s', (name, page) => {
  expect(remedyOf(name)[0]).toMatchObject({ page });
});

it('in a cluster, advises limiting access where members share a counter, but not where they can split a log', () => {
  for (const name of ['nethsm', 'luna']) {
    expect(remedyOf(name, true)[0]).toMatchObject({ page: LIMIT_ACCESS, when: expect.any(String) });
  }
  expect(remedyOf('yubihsm', true)).not.toContainEqual(expect.objectContaining({ page: LIMIT_ACCESS }));
});
