import { hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { ANNA, actingFor, withCredential } from '../../../test/fakes/identity/attested.ts';
import { API, callerOf, callFor, OTHER } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { RotatingFixture } from '../../../test/fakes/key-use/rotating-fixture.ts';
import { expectAlarm, expectRemedy } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { checkKeyState } from '../../keyuse/key-checks.ts';
import { rotationAlarms } from '../../server/status/rotations.ts';

const key = 'web/tls';
const MINUTE = 60_000;
const NEEDS = `needs: certificate, confirmedBy: ["${API}"]`;
const content = { kind: 'message', bytes: Buffer.from('hello') };
let broker: RotatingFixture;

const settings = (rotation) =>
  broker.policyIs(`
rules: [{ id: web, workloads: ["${API}", "${OTHER}"], keys: ["web/*"], operations: [sign, verify] }]
keys: [{ id: web-keys, keys: ["web/*"], rotation: { overlap: 1m, keep: 1m, waitLimit: 10m, ${rotation} } }]`);
const admin = (method, more = {}) => broker.admin(method, { key, reason: 'test', ...more });
const sign = (version, who = API, more = {}) =>
  broker.keys.keyUse.signing.sign(callerOf(who), callFor(), {
    key,
    version,
    algorithm: 'ES256',
    content,
    der: false,
    ...more,
  });
const verify = ({ version, signature }) =>
  broker.keys.keyUse.verification.verify(callerOf(), callFor(), {
    key,
    version,
    algorithm: 'ES256',
    content,
    signature,
    der: false,
  });
const confirm = (who = API, version = 2) =>
  broker.keys.keyUse.confirmation.confirm(callerOf(who), callFor(), { key, version });
const alarms = () => rotationAlarms(broker.rotating.rotations, Date.now());
const warnings = () => warningsOf(alarms()).join('\n');
const UNUSABLE = { reason: 'KEY_UNUSABLE' };

async function rotateAndConfirm() {
  await admin('RotateKey');
  await confirm();
  await broker.pass(MINUTE);
  expect(broker.states(key)).toEqual(['active', 'active']);
}

async function keepSigning(minutes, who = API) {
  for (let i = 0; i < 2 * minutes; i++) {
    await sign(1, who).catch(() => undefined);
    await broker.pass(MINUTE / 2);
  }
}

beforeEach(async () => {
  broker = new RotatingFixture();
  settings(NEEDS);
  await broker.keys.create(key, 'ES256');
  await broker.start();
});
afterEach(() => broker.close());

describe('activating a key version that first needs a certificate or distribution', () => {
  it('sends one notification that the new version needs a certificate, and warns that a workload must confirm that it has one', async () => {
    await admin('RotateKey');
    expect(warnings()).toMatch(
      /version 2 needs a certificate.*confirmedBy.*keys csr.*keys confirm web\/tls@2/,
    );
    await expectRemedy('rotation-awaits-confirmation', alarms, ({ remedy }) =>
      broker.pass(remedy[0].untilMs - Date.now()),
    );
    await expectAlarm('rotation-needs-confirmation', alarms());
    await broker.pass(5 * MINUTE);
    expect(broker.notices).toMatchObject([
      { type: 'rotation.waiting', key, version: 2, needs: 'certificate' },
    ]);
  });

  it("waits for an operator's ConfirmRotation call, even after the public key is fetched, the timeout passes and the broker restarts", async () => {
    settings(`${NEEDS}, afterLimit: activate`);
    await admin('RotateKey');
    await broker.keys.keyUse.lookup.publicKey(callerOf(), callFor(), { key, version: 2 });
    await broker.pass(20 * MINUTE);
    await admin('ResumeRotation');
    await broker.start();
    await broker.pass(MINUTE);
    await expect(sign(2)).rejects.toMatchObject(UNUSABLE);
    await admin('ConfirmRotation', { version: 2 });
    await broker.pass(0);
    expect(broker.inUse(key)).toBe(2);
  });

  it('accepts ConfirmKeyVersion only from a workload that the policy lists and only for the next key version, and audits it once', async () => {
    await admin('RotateKey');
    await expect(confirm(OTHER)).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
    await expect(confirm(API, 3)).rejects.toMatchObject({ reason: 'CONFLICT' });
    await confirm();
    await confirm();
    const done = broker.entries.filter(
      (one) => one.operation === 'KeyUse.ConfirmKeyVersion' && one.performed === 'yes',
    );
    expect(done).toMatchObject([{ subject: API, key, detail: { version: 2 } }]);
    await broker.start();
    expect(broker.inUse(key)).toBe(1);
    await broker.pass(MINUTE);
    expect(broker.inUse(key)).toBe(2);
  });

  it('confirms nothing if the policy drops the workload while it waits for the rotation', async () => {
    await admin('RotateKey');
    const { rotations } = broker.rotating;
    const original = rotations.confirm.bind(rotations);
    vi.spyOn(rotations, 'confirm').mockImplementation((...all) => {
      settings('needs: certificate');
      return original(...all);
    });
    await expect(confirm()).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
    await broker.pass(MINUTE);
    expect(broker.inUse(key)).toBe(1);
  });

  it("an operator's confirmation that a new version is ready does not carry over to its replacement after a compromise", async () => {
    await admin('RotateKey');
    await confirm();
    await admin('CompromiseKeyVersion', { version: 2 });
    await broker.pass(2 * MINUTE);
    expect(broker.states(key)).toEqual(['active', 'compromised', 'pre-activation']);
  });

  it('activates the version once its distribution is confirmed, without waiting for workloads that have only the old public key', async () => {
    settings('needs: distribution');
    await broker.keys.keyUse.lookup.publicKey(callerOf(), callFor(), { key, version: 1 });
    await admin('RotateKey');
    await broker.pass(MINUTE);
    expect(broker.inUse(key)).toBe(1);
    await admin('ConfirmRotation', { version: 2 });
    await broker.pass(0);
    expect(broker.inUse(key)).toBe(2);
  });

  it('an automatic activation does not wait for workloads that asked not to delay rotations (`passive`) when fetching the key', async () => {
    settings('');
    const { lookup, watch } = broker.keys.keyUse;
    await lookup.publicKey(callerOf(), callFor(), { key, version: 0, passive: true });
    await watch.news(callerOf(), callFor(), { cursor: '', keys: [], passive: true });
    await admin('RotateKey');
    await broker.pass(MINUTE);
    expect(broker.inUse(key)).toBe(2);
  });
});

describe('deactivating the old version after a rotation', () => {
  it('waits while a workload signs with the old version, but not while it verifies', async () => {
    const signed = await sign(1);
    await rotateAndConfirm();
    await keepSigning(3);
    expect(warnings()).toContain(`version 1 still signs for ${API}`);
    await verify(signed);
    await broker.pass(0.9 * MINUTE);
    expect(broker.states(key)).toEqual(['deactivated', 'active']);
  });

  it('warns that a workload still signs with the old key version while the new version is suspended', async () => {
    await rotateAndConfirm();
    await admin('SuspendKeyVersion', { version: 2 });
    await keepSigning(2);
    expect(warnings()).toContain('web/tls#1 is kept in use');
    await expectAlarm('rotation-version-suspended', alarms());
  });

  it('says how to start again if the new version is compromised and was not replaced', async () => {
    await rotateAndConfirm();
    vi.spyOn(broker.rotating.rotations, 'replaceLost').mockResolvedValue();
    await admin('CompromiseKeyVersion', { version: 2 });
    await broker.pass(2 * MINUTE);
    expect(warnings()).toMatch(/web\/tls#2 is compromised; .*keys rotation roll-back .*keys rotate /);
    await admin('RollBackRotation');
    await admin('RotateKey');
    expect(broker.states(key)).toEqual(['active', 'compromised', 'pre-activation']);
  });

  it('stops the rotation if the old version is still in use when the wait times out, and deactivates it when an operator resumes', async () => {
    await rotateAndConfirm();
    await keepSigning(12);
    expect([broker.states(key)[0], broker.notices.at(-1).type]).toEqual(['active', 'rotation.stopped']);
    await admin('ResumeRotation');
    expect(broker.states(key)[0]).toBe('deactivated');
  });

  it('does not wait for a frozen workload or for denied requests', async () => {
    await rotateAndConfirm();
    await keepSigning(0.5);
    await sign(1);
    await admin('Freeze', { kind: 'workload', subject: API });
    await keepSigning(0.5, 'spiffe://example.org/unknown');
    expect(broker.states(key)[0]).toBe('deactivated');
  });

  it('with `noWait`, deactivates the old key version even though workloads still sign with it', async () => {
    await admin('RotateKey', { noWait: true });
    await keepSigning(2.5);
    expect(broker.states(key)).toEqual(['deactivated', 'active']);
  });
});

describe('a planned rotation of a key without `needs`', () => {
  async function rotate(rotation = '') {
    settings(rotation);
    await admin('RotateKey');
    await broker.pass(MINUTE);
  }

  it('names the workload that still signs with the old version, and ends once it has stopped', async () => {
    await rotate();
    await keepSigning(3);
    expect(warnings()).toContain(`version 1 still signs for ${API}`);
    await broker.pass(MINUTE);
    expect([broker.states(key), warnings()]).toEqual([['deactivated', 'active'], '']);
  });

  it.each([
    ['stop', 'active'],
    ['activate', 'deactivated'],
  ])('with `afterLimit: %s` leaves the old version %s after the wait limit', async (afterLimit, state) => {
    await rotate(`afterLimit: ${afterLimit}`);
    await keepSigning(12);
    expect(broker.states(key)[0]).toBe(state);
  });

  it('waits for signers after an operator has ended the wait for verifiers', async () => {
    await broker.keys.keyUse.lookup.publicKey(callerOf(OTHER), callFor(), { key, version: 0 });
    await rotate();
    await broker.pass(11 * MINUTE);
    await admin('ResumeRotation');
    await keepSigning(3);
    expect(warnings()).toContain(`version 1 still signs for ${API}`);
  });

  it('lets a job that signs a checksum list delay the deactivation, but not the activation', async () => {
    const manifest = Buffer.from(`${hash('sha256', content.bytes)}  hello\n`);
    settings('');
    await sign(1, API, { manifest });
    await rotate();
    expect(broker.inUse(key)).toBe(2);
    await broker.pass(MINUTE / 2);
    await sign(1, API, { manifest });
    await broker.pass(MINUTE / 2);
    expect(warnings()).toContain(`version 1 still signs for ${API}`);
  });

  it('does not delay a compromise', async () => {
    await rotate();
    await keepSigning(2);
    await admin('CompromiseKeyVersion', { version: 1 });
    await expect(sign(1)).rejects.toMatchObject(UNUSABLE);
    await broker.pass(0);
    expect(warnings()).toBe('');
  });
});

describe('a rolled-back version', () => {
  beforeEach(rotateAndConfirm);

  it('still signs for five minutes for requests that name it, keeps verifying, and can be resumed', async () => {
    await admin('RollBackRotation');
    expect((await sign(0)).version).toBe(1);
    const signed = await sign(2);
    await broker.pass(5 * MINUTE);
    await expect(sign(2)).rejects.toMatchObject(UNUSABLE);
    expect(await verify(signed)).toMatchObject({ valid: true });
    await admin('ResumeKeyVersion', { version: 2 });
    expect((await sign(0)).version).toBe(2);
  });

  it('still returns a valid signature for a request that was in progress when the key rotation was rolled back', async () => {
    const holds = broker.keys.tokens.map((token) => token.hold('sign'));
    const signing = sign(0);
    await Promise.race(holds.map(({ reached }) => reached));
    await admin('RollBackRotation');
    for (const held of holds) held.release();
    expect(await verify(await signing)).toMatchObject({ valid: true });
  });

  it('cannot be deactivated, and the error suggests suspending the key version instead', async () => {
    await admin('RollBackRotation');
    await expect(admin('DeactivateKeyVersion', { version: 2 })).rejects.toThrow(/rolled back.*suspend/);
  });

  it("is mentioned in the dry run of rotating many keys, along with the key's need for a certificate", async () => {
    await admin('RollBackRotation');
    const forecast = JSON.stringify(await admin('PlanRotations', { settings: { selectors: [key] } }));
    expect(forecast).toMatch(/needs-person.*needs a certificate/);
    expect(forecast).toContain('rolled back: ');
  });

  it("stops signing immediately if the key's rotations do not wait for a certificate or for distribution (`rotation.needs`)", async () => {
    settings('');
    await admin('RollBackRotation');
    await expect(sign(2)).rejects.toMatchObject(UNUSABLE);
  });

  it('neither signs nor verifies once suspended', async () => {
    const signed = await sign(2);
    await admin('RollBackRotation');
    await admin('SuspendKeyVersion', { version: 2 });
    await broker.keys.catalog.reload();
    await expect(sign(2)).rejects.toMatchObject(UNUSABLE);
    await expect(verify(signed)).rejects.toMatchObject(UNUSABLE);
  });

  it('a key version that an operator deactivates stops signing immediately and cannot be reactivated', async () => {
    await admin('DeactivateKeyVersion', { version: 2 });
    await expect(sign(2)).rejects.toMatchObject(UNUSABLE);
    await expect(admin('ResumeKeyVersion', { version: 2 })).rejects.toMatchObject({ reason: 'CONFLICT' });
  });
});

it('a listed workload cannot confirm a version while it acts for a user', async () => {
  await admin('RotateKey');
  const delegate = withCredential(callerOf(), actingFor(ANNA));
  await expect(
    broker.keys.keyUse.confirmation.confirm(delegate, callFor(), { key, version: 2 }),
  ).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
});

it('a frozen workload cannot confirm a version', async () => {
  await admin('RotateKey');
  await admin('Freeze', { kind: 'workload', subject: API });
  await expect(confirm()).rejects.toThrow('frozen');
});

it('a rolled-back version stops signing once its key has no active version', async () => {
  await rotateAndConfirm();
  await admin('RollBackRotation');
  await admin('SuspendKeyVersion', { version: 1 });
  await expect(sign(2)).rejects.toMatchObject(UNUSABLE);
});

it("a confirmation of a rolled-back version does not confirm the next rotation's", async () => {
  await rotateAndConfirm();
  await admin('RollBackRotation');
  await admin('RotateKey');
  await expect(confirm(API, 2)).rejects.toThrow('no rotation waits for version 2');
  await expect(confirm(API, 0)).rejects.toThrow('a version number is required');
  await expect(admin('ConfirmRotation', { version: 3, reason: '' })).rejects.toThrow('reason');
});

it('rejects a confirmation that the policy does not ask for', async () => {
  settings('');
  await admin('RotateKey');
  await expect(admin('ConfirmRotation', { version: 2 })).rejects.toThrow('needs no confirmation');
});

it('a queued request uses a rolled-back version only if it names it, and only for five minutes', async () => {
  await rotateAndConfirm();
  await admin('RollBackRotation');
  const { catalog, policy } = broker.keys;
  const version = catalog.find(key, 2);
  const recheck = (named: number) =>
    checkKeyState(
      { operation: 'sign', key, version, call: callFor(), decisionInputs: { version: named } },
      catalog,
      'before',
      policy,
    );
  expect(recheck(2)).toBeUndefined();
  expect(recheck(0)).toMatchObject({ reason: 'BUSY' });
  await broker.pass(5 * MINUTE);
  expect(recheck(2)).toMatchObject(UNUSABLE);
});
