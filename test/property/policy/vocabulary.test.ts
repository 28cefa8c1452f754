import { expect, it } from 'vitest';
import { METHODS } from '../../../broker/base/methods.ts';
import { ADMINISTRATOR_METHODS, ROLE_METHODS } from '../../../policy/schema/vocabulary.ts';

it('a policy role can grant exactly the Admin, Audit and approval management methods of the API, except those for administrators', () => {
  const served = METHODS.filter(({ service }) => service === 'Admin' || service === 'Audit').map(
    ({ service, name }) => `${service}.${name}`,
  );
  expect([...ROLE_METHODS, ...ADMINISTRATOR_METHODS].toSorted()).toEqual(
    [...served, 'Approvals.List', 'Approvals.Withdraw', 'Approvals.AcceptState'].toSorted(),
  );
});
