/** Checks the groups that `doctor` chooses for Debian's SoftHSM2, whose configuration only the group softhsm reads. */

import { expect, it } from 'vitest';
import { resolveDoctorTarget } from '../../../broker/cli/commands/doctor/target.ts';

it.each([
  [{}, ['softhsm']],
  [{ SOFTHSM2_CONF: 'own.conf' }, []],
])('with the environment %j, the module gets the groups %j', async (environment, groups) => {
  const target = await resolveDoctorTarget({ directory: '/', environment });
  expect(target.groups).toEqual(groups);
  expect(target.user.groups).toHaveLength(groups.length);
});
