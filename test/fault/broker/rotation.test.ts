// @module-tag slow

import { afterAll, beforeAll, expect, it } from 'vitest';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import type { Step } from '../../../broker/keys/rotation/rotation-state.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { operator } from '../../fakes/instance/instance-clients.ts';
import { until, verifyAudit } from './harness.ts';

let instance: RunningInstance;
beforeAll(async () => {
  instance = await startInstance({ fixedPorts: true });
});
afterAll(async () => {
  await instance?.stop();
});

/** `satisfies` makes the compiler report a missing step. */
const STEPS = Object.keys({ queued: '', prepare: '', activate: '', deactivate: '' } satisfies Record<
  Step,
  string
>);

const statesOf = async (admin: ControlClient, key: string): Promise<readonly string[]> =>
  (await admin.admin('GetKey', { key })).versions.map(({ state }) => state);

it.each(STEPS)('a rotation plan completes after the broker is killed at step %s', async (step) => {
  const keys = ['a', 'b', 'c'].map((name) => `${step}/${name}`);
  await using before = await operator(instance);
  for (const key of keys) await before.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
  // Long enough for the step to be seen.
  const times = { overlapSeconds: step === 'activate' ? 2 : 0, keepSeconds: step === 'deactivate' ? 2 : 0 };
  const { plan } = await before.admin('StartRotationPlan', {
    settings: { selectors: keys, ...times },
    reason: 'advisory',
  });
  await until(`one is at ${step}`, async () => {
    const { rotations } = await before.admin('ListRotations', {});
    return rotations.some((rotation) => rotation.step === step);
  });
  await instance.end('SIGKILL');
  instance = await instance.serveAgain();
  await using after = await operator(instance);
  await until('none is left', async () => (await after.admin('ListRotations', {})).rotations.length === 0);
  for (const key of keys) expect(await statesOf(after, key), key).toEqual(['deactivated', 'active']);
  expect((await after.admin('ListRotationPlans', { plan })).plans).toMatchObject([{ replaced: 3, open: 0 }]);
  expect(JSON.parse(await verifyAudit(instance))).toMatchObject({ isSound: true });
});
