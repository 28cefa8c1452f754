import { expect, it } from 'vitest';
import { isInPolicy } from '../../broker/state/capabilities/table.ts';
import { file, load, refusals } from '../../test/fakes/approvals/quorum-policy.ts';
import { id, ruleOf } from '../../test/fakes/policy/tenant-policy.ts';
import { compilePolicy } from '../decide/compile.ts';
import { anyGain } from '../diff/any-gain.ts';
import { diffPolicyTexts } from '../diff/diff.ts';
import { possibleGain } from '../diff/restrictive-change.ts';
import { readPolicyText } from './policy-text.ts';

const MINTS = ruleOf('shop', { id: 'mints', operations: ['sign-jwt'] });
const policy = (more = {}) =>
  file({ rules: [MINTS, ruleOf('shop', { id: 'stop', effect: 'deny', ...more })] });
const EXCEPT = { 'except-operations': ['sign-jwt'] };

it('leaves the operation allowed, and needs a capability', () => {
  const query = { spiffeId: id('shop/api'), key: 'shop/k', operation: 'sign-jwt', algorithm: '' };
  expect(compilePolicy(policy(EXCEPT), { hash: '' }).decide(query).rule).toBe('mints');
  expect(isInPolicy('except-operations', load(policy(EXCEPT)))).toBe(true);
  expect(isInPolicy('except-operations', load(policy(), { isInForce: true }))).toBe(false);
});

it('voids no approval and is no gain when it is added', () => {
  const both = [policy(), policy(EXCEPT)];
  const [old, next] = both.map((bytes) =>
    compilePolicy(bytes, { hash: '', isInForce: true }).authorityOf('mints', id('shop/api'), 'shop/k'),
  );
  expect(next).toBe(old);
  const [before, after] = both.map((bytes) => readPolicyText(bytes, { isInForce: true }));
  expect(possibleGain(before, after)).toBeUndefined();
  expect(anyGain(before, after, diffPolicyTexts(before, after).diff)).toBeUndefined();
});

it.each([
  [{ ...EXCEPT, effect: 'allow' }, 'only a deny rule'],
  [{ ...EXCEPT, operations: ['sign', 'sign-jwt'] }, 'the rule denies `sign-jwt`'],
  [{ ...EXCEPT, operations: ['all'] }, 'request.operation != "sign-jwt"'],
  [{ operations: ['decrypt'], 'except-operations': ['decrypt-raw'] }, 'the rule denies `decrypt-raw`'],
])('is refused in %j', (more, message) => {
  expect(refusals(policy(more))).toContain(message);
});
