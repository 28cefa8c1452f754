import { expect, it } from 'vitest';
import { activationStep } from './instance.ts';

it.each([
  [{ cluster: {} }, {}, /^run .*config reload.* on each broker$/],
  [{ cluster: {} }, { governance: {} }, /^restart each broker in turn/],
  [{}, { governance: {} }, /^restart the broker/],
])('a new issuer with the configuration %j and the policy %j needs %s', (config, platform, step) => {
  expect(activationStep({ config, platform } as never)).toMatch(step);
});
