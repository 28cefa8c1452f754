import { afterEach, beforeEach, expect, it } from 'vitest';
import { RotatingFixture } from '../../../test/fakes/key-use/rotating-fixture.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { rotationAlarms } from '../../server/status/rotations.ts';

const key = 'app/a';
const HOUR = 3_600_000;
const SWITCH = { algorithm: 'ES384', verifiersChecked: 'asked', overlapSeconds: 600, noWait: true };

let broker: RotatingFixture;
beforeEach(async () => {
  broker = new RotatingFixture();
  await broker.keys.create(key, 'ES256');
  await broker.start();
});
afterEach(() => broker.close());

const admin = (method: string, more: object = {}) => broker.admin(method, { key, reason: 'x', ...more });
const inUse = () => `${broker.inUse(key)} ${broker.keys.catalog.find(key, 0)?.algorithms}`;
const problem = () => broker.rotating.rotations.of(key)?.problem;
const alarms = () => rotationAlarms(broker.rotating.rotations, Date.now());
const workloadObjects = () =>
  broker.keys.consumers.looked('spiffe://example.org/shop', {}, key, 2, ['ES256']);
const bankTakes = (algorithms: string) =>
  broker.policyIs(
    `keys: [{ id: a, keys: [${key}], publish: { as: app, verifiers: [{ audience: bank, algorithms: [${algorithms}] }] } }]`,
  );

it('does not activate a key version with a new algorithm while the policy lists a verifier that does not accept it', async () => {
  await admin('RotateKey', { ...SWITCH, overruleWorkloads: true });
  bankTakes('ES256');
  await broker.pass(HOUR);
  expect([inUse(), problem()]).toEqual(['1 ES256', expect.stringContaining('bank accepts ES256')]);
  await expect(admin('ActivateKeyVersion', { version: 2 })).rejects.toThrow('bank accepts ES256');
  await expectRemedy('rotation-refused-by-policy', alarms, async () => {
    bankTakes('ES256, ES384');
    await broker.pass(HOUR);
  });
  expect(inUse()).toBe('2 ES384');
});

it.each([
  ['ActivateKeyVersion', 2],
  ['CompromiseKeyVersion', 1],
])(
  'a rotation waits while a workload does not accept the new algorithm, until an operator overrides the wait with %s',
  async (method, version) => {
    await admin('RotateKey', SWITCH);
    workloadObjects();
    await broker.pass(HOUR);
    expect([inUse(), problem()]).toEqual(['1 ES256', expect.stringMatching(/shop.*keys activate app\/a@2/)]);
    await expectAlarm('rotation-refused-by-clients', alarms());
    await admin(method, { version });
    await broker.pass(HOUR);
    expect([inUse(), problem()]).toEqual(['2 ES384', undefined]);
  },
);

it.each(['RotateKey', 'StartRotationPlan'])(
  '%s can be forced to switch a key to an algorithm that a workload does not accept, even across a restart',
  async (method) => {
    const settings = { ...SWITCH, overruleWorkloads: true, selectors: [key] };
    workloadObjects();
    await admin(method, { ...settings, settings });
    await broker.start();
    await broker.pass(0);
    await broker.pass(HOUR);
    expect(inUse()).toBe('2 ES384');
  },
);

it.each(['RotateKey', 'CompromiseKeyVersion'])(
  "%s returns to the key's earlier algorithm if the version that introduced a new algorithm is suspended",
  async (method) => {
    await admin('RotateKey', { ...SWITCH, overlapSeconds: 0 });
    await admin('SuspendKeyVersion', { version: 2 });
    await expect(admin('RotateKey', { algorithm: 'ES384' })).rejects.toThrow('--verifiers-checked');
    await admin(method, { version: 1, overlapSeconds: 0 });
    expect(inUse()).toBe('3 ES256');
  },
);

it('a rotation to a new algorithm still ends on that algorithm if the new key version is compromised before activation', async () => {
  await admin('PrepareKeyVersion', SWITCH);
  await admin('RotateKey', { overlapSeconds: 60 });
  await admin('CompromiseKeyVersion', { version: 2 });
  await broker.pass(HOUR);
  expect(inUse()).toBe('3 ES384');
});
