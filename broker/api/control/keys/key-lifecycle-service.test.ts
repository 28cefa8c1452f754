import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  POLICY,
  policyOf,
} from '../../../../test/fakes/key-use/key-use-fixture.ts';
import {
  ALICE,
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../../test/fakes/key-use/operator-services.ts';
import { withoutUses } from '../../../../test/fakes/key-use/rotating-fixture.ts';
import { KeyLifecycle } from '../../../keys/lifecycle/key-lifecycle.ts';
import { Rotations } from '../../../keys/rotation/key-rotation.ts';
import { asPort } from '../../../state/sqlite/port.ts';
import { RotationRows } from '../../../state/tables/rotation-rows.ts';

let fixture: KeyUseFixture;

beforeEach(() => {
  fixture = new KeyUseFixture();
  fixture.policy = policyOf(OPERATORS_POLICY);
});
afterEach(() => fixture.close());

const admin = (method: string, request: object): Promise<object> =>
  callAdmin(operatorServicesOf(fixture), method, request);

describe('key version lifecycle methods', () => {
  it('prepares and activates a version, with audit entries before and after', async () => {
    await fixture.create('app/k', 'ES256');
    const why = { key: 'app/k', reason: 'a year old' };
    expect(await failureOf(admin('PrepareKeyVersion', { key: 'app/k' }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    expect(await admin('PrepareKeyVersion', why)).toMatchObject({
      version: { key: 'app/k', version: 2, state: 'pre-activation', madeWith: 2 },
    });
    expect(await failureOf(admin('ActivateKeyVersion', why))).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(await admin('ActivateKeyVersion', { ...why, version: 2 })).toMatchObject({
      version: { version: 2, state: 'active' },
      active: 2,
    });
    expect(fixture.log.of('method').slice(-2)).toMatchObject([
      { key: 'app/k', performed: 'unknown', detail: { version: 2, state: 'active', stage: 'begun' } },
      {
        operation: 'Admin.ActivateKeyVersion',
        key: 'app/k',
        performed: 'yes',
        detail: { why: 'a year old', settings: { version: 2, state: 'active' } },
      },
    ]);
  });

  it('lists the workloads that use a key and the newest key version that each is known to have', async () => {
    await fixture.create('app/k', 'ES256');
    fixture.policy = policyOf(POLICY);
    const message = { kind: 'message', bytes: Buffer.from('x') } as const;
    for (const version of [0, 1]) {
      const request = { key: 'app/k', version, algorithm: 'ES256', content: message, der: false };
      const { signing } = fixture.keyUse;
      await signing.sign(callerOf(), callFor(), request);
      fixture.policy = policyOf(OPERATORS_POLICY, 'sha256:operators');
      const lastLookedAt = version === 0 ? '' : expect.stringMatching(/^20.*Z$/);
      expect(await admin('ListKeyConsumers', { key: 'app/k' })).toMatchObject({
        consumers: [{ workload: API, versions: [1], knownVersion: version, lastLookedAt }],
        nextVersion: 0,
        hasOthers: false,
      });
      fixture.policy = policyOf(POLICY);
    }
    fixture.policy = policyOf(OPERATORS_POLICY, 'sha256:operators');
    expect(await failureOf(admin('ListKeyConsumers', { key: 'app/none' }))).toMatchObject({
      reason: 'REQUEST_INVALID',
    });
  });

  it('starts, lists, pauses and rolls back a rotation', async () => {
    await fixture.create('app/k', 'ES256');
    const rotations = await Rotations.open({
      ...operatorServicesOf(fixture),
      ...withoutUses(fixture),
      administration: fixture.administration,
      lifecycle: new KeyLifecycle(fixture.catalog, fixture.keys),
      terms: (key) => fixture.policy.keyTerms(key),
      store: asPort(new RotationRows(fixture.store)),
      log: () => undefined,
    });
    const asked = { key: 'app/k', reason: 'old' };
    const ask = (method: string, request: object) =>
      callAdmin(operatorServicesOf(fixture, { rotations }), method, request) as Promise<{
        rotation: { dueAt: string };
      }>;
    const { rotation } = await ask('RotateKey', asked);
    expect(rotation).toMatchObject({ version: 2, step: 'activate', by: ALICE, paused: false });
    expect(Date.parse(rotation.dueAt) - Date.now()).toBeGreaterThan(23.9 * 3_600_000);
    expect(fixture.log.of('method').at(-1)).toMatchObject({
      operation: 'Admin.RotateKey',
      key: 'app/k',
      detail: { why: 'old' },
    });
    expect(await failureOf(ask('RotateKey', asked))).toMatchObject({ reason: 'CONFLICT' });
    const other = { ...asked, algorithm: 'ES384', verifiersChecked: 'they said so' };
    expect(await failureOf(ask('RotateKey', other))).toMatchObject({
      reason: 'CONFLICT',
      message: expect.stringContaining('app/k#2 is already prepared, and is for ES256'),
    });
    fixture.policy = policyOf(`${OPERATORS_POLICY}
keys:
  - { id: published, keys: ["app/*"], publish: { as: app, maxAge: 5m } }
`);
    const tooSoon = await failureOf(ask('RotateKey', { ...asked, overlapSeconds: 299 }));
    expect(tooSoon).toMatchObject({ reason: 'REQUEST_INVALID', message: expect.stringContaining('for 5m') });
    expect(await ask('PauseRotation', asked)).toMatchObject({ rotation: { paused: true } });
    expect(await ask('ListRotations', {})).toMatchObject({ rotations: [{ key: 'app/k', paused: true }] });
    expect(await ask('RollBackRotation', asked)).toMatchObject({ rotation: { step: '' } });
    // A compromised version is replaced immediately: with no active version left, an overlap would not help verifiers.
    expect(await ask('CompromiseKeyVersion', { ...asked, version: 1 })).toMatchObject({ active: 2 });
    // Marking an already deactivated version as compromised activates no replacement.
    await ask('DeactivateKeyVersion', { ...asked, version: 2 });
    expect(await ask('CompromiseKeyVersion', { ...asked, version: 2 })).toMatchObject({ active: 0 });
    await rotations.close();
  });

  it("PrepareKeyVersion changes the algorithm only with --verifiers-checked, and if the policy's listed verifiers accept it", async () => {
    await fixture.create('app/k', 'ES256');
    const prepare = (request: object) =>
      admin('PrepareKeyVersion', { key: 'app/k', reason: 'old', ...request });
    const unseen = await failureOf(prepare({ algorithm: 'ES384' }));
    expect(unseen).toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining('--verifiers-checked'),
    });
    const asked = { algorithm: 'ES384', verifiersChecked: 'they said so' };
    const publishing = (algorithms: string): string => `${OPERATORS_POLICY}
keys:
  - id: published
    keys: ["app/*"]
    publish: { as: app, maxAge: 5m, verifiers: [{ audience: "https://bank.example", algorithms: [${algorithms}] }] }
`;
    fixture.policy = policyOf(publishing('ES256'));
    expect(await failureOf(prepare(asked))).toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining('https://bank.example accepts ES256 but not ES384'),
    });
    fixture.policy = policyOf(publishing('ES256, ES384'));
    expect(await prepare(asked)).toMatchObject({ version: { version: 2, algorithms: ['ES384'] } });
    expect(fixture.log.of('method').at(-1)).toMatchObject({
      operation: 'Admin.PrepareKeyVersion',
      detail: asked,
    });
  });

  it('answers a compromise in time while the successor is still being generated', async () => {
    await fixture.create('app/k', 'ES256');
    const services = {
      ...operatorServicesOf(fixture),
      rotations: { replaceLost: () => Promise.withResolvers().promise },
    };
    const call = callFor();
    call.hurry();
    const request = { key: 'app/k', version: 1, reason: 'stolen' };
    expect(await callAdmin(services, 'CompromiseKeyVersion', request, { call })).toMatchObject({
      version: { state: 'compromised' },
      active: 0,
    });
  });

  it('suspends, resumes, deactivates and compromises a version, and rejects invalid transitions', async () => {
    await fixture.create('app/k', 'ES256');
    const asked = { key: 'app/k', version: 1, reason: 'incident 12' };
    for (const [method, state] of [
      ['SuspendKeyVersion', 'suspended'],
      ['ResumeKeyVersion', 'active'],
      ['DeactivateKeyVersion', 'deactivated'],
      ['CompromiseKeyVersion', 'compromised'],
    ] as const) {
      const active = state === 'active' ? 1 : 0;
      expect(await admin(method, asked)).toMatchObject({ version: { state }, active });
      expect(fixture.catalog.find('app/k', 1)?.state).toBe(state);
    }
    expect(await failureOf(admin('ResumeKeyVersion', asked))).toMatchObject({ reason: 'CONFLICT' });
    expect(fixture.log.of('method').at(-1)).toMatchObject({ performed: 'no', reason: 'CONFLICT' });
    // A rejected request creates no successor version.
    await fixture.create('app/signs', 'ES256');
    const signs = { ...asked, key: 'app/signs', stillDecrypt: true };
    expect(await failureOf(admin('CompromiseKeyVersion', signs))).toMatchObject({ reason: 'CONFLICT' });
    expect(fixture.catalog.versions('app/signs')).toHaveLength(1);
    await fixture.create('app/box', 'A256GCM');
    const box = { ...asked, key: 'app/box' };
    for (const [method, stillDecrypt, state] of [
      ['CompromiseKeyVersion', true, 'compromised-decrypts'],
      ['CompromiseKeyVersion', false, 'compromised'],
      ['ResumeKeyVersion', true, 'compromised-decrypts'],
    ] as const)
      expect(await admin(method, { ...box, stillDecrypt })).toMatchObject({ version: { state }, active: 0 });
  });
});
