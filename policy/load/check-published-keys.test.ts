import { expect, test } from 'vitest';
import { loadPolicy } from './load.ts';

const rule = (operation: string, key: string) => ({
  id: operation,
  workloads: [`spiffe://example.org/${operation}`],
  keys: [key],
  operations: [operation],
});

function load(published: string[], rules: object[], isInForce = false) {
  const keys = [{ id: 'tokens', keys: published, publish: { as: 'pay' } }];
  return loadPolicy(Buffer.from(JSON.stringify({ version: 1, rules, keys })), { isInForce });
}

test.each([
  ['pay/receipts', [rule('sign', 'pay/receipts'), rule('sign-jwt', 'pay/jwt')]],
  ['**', [rule('sign', '**'), rule('sign-jwt', 'pay/jwt')]],
])('refuses a wildcard that publishes the raw signing key %s, unless the policy is active', (key, rules) => {
  const message = expect.stringContaining(`the rule \`sign\` signs raw bytes with \`${key}\``);
  expect(load(['pay/*'], rules).issues).toMatchObject([{ message }]);
  expect(load(['pay/*'], rules, true)).toMatchObject({ issues: [], tolerated: [{ issue: { message } }] });
});

test.each([
  ['that the entry names', ['pay/receipts'], [rule('sign', 'pay/*')]],
  ['that the entry names beside a wildcard', ['pay/*', 'pay/receipts'], [rule('sign', 'pay/receipts')]],
  ['outside the wildcard', ['pay/*'], [rule('sign', 'other/receipts')]],
  ['that a typed rule names', ['pay/*'], [rule('sign', 'pay/jwt'), rule('sign-jwt', 'pay/jwt')]],
  ['if a typed rule covers the wildcard', ['pay/*'], [rule('sign', '**'), rule('sign-jwt', 'pay/*')]],
])('accepts a `sign` rule for a key %s', (_, published, rules) => {
  expect(load(published, rules).issues).toEqual([]);
});
