import { expect, it } from 'vitest';
import { powerClauses } from './person-access.ts';

it('does not credit every role of the login rules to whoever can log in', () => {
  const held = (role: string) => ({
    role,
    tenant: '',
    methods: ['Audit.Query'],
    isOwn: true,
    loginRules: [`${role}.1`],
    stoppedBy: [],
  });
  const powers = { roles: ['sso.auditor', 'sso.operator'].map(held), votes: [], rules: [] };
  expect(powerClauses(powers)).toEqual([
    'holds the roles sso.auditor, sso.operator, but only as far as their groups or other claims at the identity provider allow',
  ]);
});
