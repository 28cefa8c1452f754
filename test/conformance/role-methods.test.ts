/** A release cannot load a role that names a later RPC, so each new one needs a row in the table of capabilities. */

import { expect, test } from 'vitest';
import { introducedTerms } from '../../broker/state/capabilities/members.ts';
import { loadPolicy } from '../../policy/load/load.ts';
import { AUDITOR_METHODS, OPERATOR_METHODS } from '../../policy/schema/standard-roles.ts';
import { ROLE_METHODS } from '../../policy/schema/vocabulary.ts';
import { PREVIOUS_RELEASE } from './contract-releases.ts';

const PREFIX = 'values policy .roles[].allow.methods[]: ';
const RELEASED_METHODS = PREVIOUS_RELEASE.surface
  .filter((item) => item.startsWith(PREFIX))
  .map((item) => item.slice(PREFIX.length));

function policyNaming(method: string) {
  const roles = [{ id: 'r', members: ['spiffe://example.org/a'], allow: { methods: [method] } }];
  return loadPolicy(Buffer.from(JSON.stringify({ version: 1, rules: [], roles })), {});
}

function methodsWithoutRow(released: readonly string[]): string[] {
  const added = ROLE_METHODS.filter((method) => !released.includes(method));
  return added.filter(
    (method) => introducedTerms(policyNaming('Admin.*'), policyNaming(method)).length === 0,
  );
}

test('every RPC that a role can name since the previous release has its row', () => {
  expect(methodsWithoutRow(RELEASED_METHODS)).toEqual([]);
});

test('the check reports a new RPC without a row', () => {
  const released = RELEASED_METHODS.filter((method) => method !== 'Audit.AttestBroker');
  expect(methodsWithoutRow(released)).toEqual(['Audit.AttestBroker']);
});

test('a member of the previous release can load the standard roles', () => {
  const methods = [...AUDITOR_METHODS, ...OPERATOR_METHODS];
  expect(methods.filter((method) => !RELEASED_METHODS.includes(method))).toEqual([]);
});
