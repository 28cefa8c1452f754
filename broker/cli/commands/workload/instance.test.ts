import { expect, it } from 'vitest';
import { activationStep } from './instance.ts';

it.each([
  [true, {}, /^run .*config reload.* on each broker$/],
  [true, { governance: {} }, /^restart each broker in turn/],
  [false, { governance: {} }, /^restart the broker/],
])('a new issuer with isCluster %j and the policy %j needs %s', (isCluster, platform, step) => {
  expect(activationStep({ isCluster, platform } as never)).toMatch(step);
});
