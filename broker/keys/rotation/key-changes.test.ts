import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { callerOf, callFor, POLICY, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { ALICE } from '../../../test/fakes/key-use/operator-services.ts';
import { RotatingFixture } from '../../../test/fakes/key-use/rotating-fixture.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { guardingOnlyYaml } from '../../../test/fakes/policy/lifecycle-methods.ts';
import { WITH_KEY_CHANGES } from '../../base/methods.ts';
import { rotationAlarms } from '../../server/status/rotations.ts';
import { rowOf } from '../../state/capabilities/table.ts';

const key = 'app/a';
const HOUR = 3_600_000;
const METHODS = ['RotateKey', 'PrepareKeyVersion', 'StartRotationPlan'];

let broker: RotatingFixture;
beforeEach(async () => {
  broker = new RotatingFixture();
  broker.firmwareIs('1', '1');
  await broker.start();
});
afterEach(() => broker.close());

const admin = (method: string, more: object = {}) => broker.admin(method, { key, reason: 'x', ...more });
function change(method: string, changes: object, more: object = {}) {
  const settings = {
    ...{ algorithm: WITH_KEY_CHANGES, changes, verifiersChecked: 'asked' },
    ...{ overlapSeconds: 0, noWait: true, selectors: [key], ...more },
  };
  return admin(method, { ...settings, settings });
}
async function rotate(): Promise<void> {
  await admin('RotateKey', { overlapSeconds: 0, noWait: true });
  await broker.pass(0);
}
function inUse() {
  const version = broker.keys.catalog.find(key, 0)!;
  return {
    ...version,
    tokens: version.objects.map(({ tokenSerial }) => broker.keys.tokenOf(tokenSerial).name),
  };
}
async function rollbackObstacles() {
  const { rollback } = rowOf('rotations with new settings');
  if (rollback === 'stores nothing') throw new Error('it has no rule');
  return rollback.uses({ ...broker.keys, activePolicy: async () => undefined });
}

describe.each(METHODS)('%s', (method) => {
  it.each<[string | string[], object, object]>([
    [
      'ES256',
      { algorithms: ['RS256', 'PS256'], modulusBits: 3072 },
      { algorithms: ['RS256', 'PS256'], spec: { modulusBits: 3072 } },
    ],
    ['RSA-OAEP-256', { modulusBits: 3072 }, { spec: { modulusBits: 3072 } }],
    [['RS256', 'PS256'], { algorithms: ['PS256'] }, { algorithms: ['PS256'] }],
    ['ES256', { tokens: ['two'] }, { tokens: ['two'] }],
    ['ES256', { algorithms: ['EdDSA'] }, { algorithms: ['Ed25519'], tokens: ['one'] }],
    ['ES256', { algorithms: ['Ed25519'], tokens: ['one', 'two'] }, { tokens: ['one', 'two'] }],
    ['ES256', { verify: 'sampled', rawSigning: true }, { verify: 'sampled', rawSigning: true }],
    ['HS256', { algorithms: ['HS512'] }, { algorithms: ['HS512'], spec: { bytes: 64 } }],
    ['RSA-OAEP-256', { algorithms: ['A256GCM'] }, { spec: { type: 'aes' } }],
  ])(
    'gives a key for %s the changes %j, which a scheduled rotation keeps',
    async (algorithm, changes, expected) => {
      await broker.keys.create(key, algorithm);
      await change(method, changes);
      await broker.pass(0);
      if (method === 'PrepareKeyVersion') await rotate();
      expect(inUse()).toMatchObject({ ...expected, version: 2 });
      broker.policyIs(`keys: [{ id: a, keys: [${key}], rotation: { every: 2d, overlap: 1m } }]`);
      await broker.pass(48 * HOUR + 60_000);
      await broker.pass(HOUR);
      expect(inUse()).toMatchObject({ ...expected, version: 3 });
    },
  );

  it.each<[object, string]>([
    [{ modulusBits: 3072 }, 'only to RSA keys'],
    [{ algorithms: ['RS256'], modulusBits: 1024 }, '2048, 3072 or 4096'],
    [{ algorithms: ['Ed25519'], verify: 'never' }, 'refused for ed25519'],
    [{ algorithms: ['HS256'] }, 'is for mac'],
    [{ tokens: ['three'] }, 'no token "three"'],
  ])('refuses %j, as a creation would', async (changes, message) => {
    await broker.keys.create(key, 'ES256');
    await expect(change(method, changes)).rejects.toThrow(message);
    expect([broker.states(key), broker.rotating.rotations.list()]).toEqual([['active'], []]);
  });

  it('shows the changes to approvers, whose approval covers no others', async () => {
    await broker.keys.create(key, 'ES256');
    broker.policyIs(`
approvers:
  - id: anna
    spiffeId: none
    keys: [{ method: jws, publicKey: '{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}' }]
groups: { security: [anna] }
lifecycle: [{ id: guarded, ${guardingOnlyYaml([method === 'StartRotationPlan' ? 'Admin.RotateKey' : `Admin.${method}`])}, keys: [${key}], quorum: { approvals: 1, of: security, within: 1d } }]
`);
    const asked = {
      algorithms: ['RS256'],
      modulusBits: 2048,
      tokens: ['two'],
      verify: 'always',
      rawSigning: false,
    };
    const required = { reason: 'APPROVAL_REQUIRED' };
    await expect(change(method, asked)).rejects.toMatchObject(required);
    for (const name of Object.keys(asked)) expect(JSON.stringify(broker.people.asked[0])).toContain(name);
    broker.people.approve(broker.people.asked[0]);
    for (const other of [
      { algorithms: ['RS256', 'PS256'] },
      { modulusBits: 3072 },
      { tokens: ['one'] },
      { rawSigning: true },
    ]) {
      await expect(change(method, { ...asked, ...other })).rejects.toMatchObject(required);
    }
    await change(method, asked);
    expect(broker.people.left).toBe(0);
  });

  it('does not open a key that has made a typed signature to raw signing', async () => {
    await broker.keys.create(key, 'ES256');
    await broker.keys.typedKeys.mark(key, () => false);
    await expect(change(method, { rawSigning: true })).rejects.toThrow('has made a typed signature');
  });

  it('needs the right to create keys to weaken one', async () => {
    await broker.keys.create(key, 'ES256');
    broker.keys.policy = policyOf(
      `version: 1\nroles: [{ id: r, members: ["${ALICE}"], allow: { methods: [Admin.${method}] } }]`,
    );
    for (const changes of [{ rawSigning: true }, { verify: 'never' }]) {
      await expect(change(method, changes)).rejects.toThrow('also allows Admin.CreateKey');
    }
    const moving = change(method, { tokens: ['two'] });
    if (method === 'PrepareKeyVersion') await moving;
    else await expect(moving).rejects.toThrow('also allows Admin.PrepareKeyVersion');
  });

  it('refuses changes in a form that an older broker would ignore', async () => {
    await broker.keys.create(key, 'ES256');
    await expect(change(method, { verify: 'never' }, { algorithm: '' })).rejects.toThrow(WITH_KEY_CHANGES);
  });
});

describe('a rotation with changes', () => {
  beforeEach(() => broker.keys.create(key, 'ES256'));

  it.each(['RotateKey', 'StartRotationPlan'])('keeps them across a restart after %s', async (method) => {
    broker.keys.token.setState('down');
    await change(method, { verify: 'never' });
    expect(await rollbackObstacles()).toEqual([expect.stringContaining(key)]);
    await broker.start();
    broker.keys.token.setState('ready');
    await broker.pass(HOUR);
    expect(inUse()).toMatchObject({ version: 2, verify: 'never' });
    expect([await rollbackObstacles(), broker.keys.store.firstUseTables()]).toEqual([[], []]);
  });

  it('stores none once its plan is cancelled, and the plan accepts no version without them', async () => {
    broker.keys.token.setState('down');
    const { plan } = (await change('StartRotationPlan', { verify: 'never' })) as { plan: string };
    await admin('CancelRotationPlan', { plan });
    expect(broker.keys.store.firstUseTables()).toEqual([]);
    broker.keys.token.setState('ready');
    await rotate();
    await broker.start();
    expect(JSON.stringify(await admin('ListRotationPlans', { plan }))).toContain(
      'not in the verify mode never',
    );
  });

  it('does not inherit weaker checks from a version that was discarded', async () => {
    await change('PrepareKeyVersion', { rawSigning: true });
    await admin('CompromiseKeyVersion', { version: 2 });
    await rotate();
    expect(inUse()).toMatchObject({ version: 3, rawSigning: false });
  });

  it.each([{ algorithms: ['RS256', 'PS256'], tokens: ['two'] }, { verify: 'never' }])(
    'keeps %j if its next version is compromised',
    async (changes) => {
      await change('RotateKey', changes, { overlapSeconds: 600 });
      await admin('CompromiseKeyVersion', { version: 2 });
      await broker.pass(HOUR);
      expect(inUse()).toMatchObject({ version: 3, ...changes });
    },
  );

  it.each(['RotateKey', 'CompromiseKeyVersion'])('leaves none to %s after a rollback', async (method) => {
    await change('RotateKey', { rawSigning: true });
    await admin('RollBackRotation');
    await admin(method, { version: 1, overlapSeconds: 0, noWait: true });
    expect(inUse()).toMatchObject({ version: 3, rawSigning: false });
  });

  it('can end raw signing', async () => {
    await change('RotateKey', { rawSigning: true });
    await change('RotateKey', { rawSigning: false });
    expect(inUse()).toMatchObject({ version: 3, rawSigning: false });
  });

  it.each([{ verify: 'never' }, { tokens: ['two'] }, { algorithms: ['ES384'] }])(
    'refuses a prepared version that lacks %j',
    async (changes) => {
      await admin('PrepareKeyVersion');
      await expect(change('RotateKey', changes)).rejects.toMatchObject({ reason: 'CONFLICT' });
    },
  );

  it('does not activate a version that was prepared without them meanwhile', async () => {
    broker.keys.token.setState('down');
    await change('RotateKey', { verify: 'never' });
    await admin('PrepareKeyVersion', { tokens: ['two'] });
    await broker.pass(HOUR);
    expect(inUse().version).toBe(1);
    await expectAlarm('rotation-version-unsuitable', rotationAlarms(broker.rotating.rotations, Date.now()));
    await admin('CompromiseKeyVersion', { version: 2 });
    await broker.pass(HOUR);
    expect(inUse()).toMatchObject({ version: 3, verify: 'never', tokens: ['two'] });
  });

  it('checks every new algorithm with the verifiers', async () => {
    broker.keys.consumers.looked('spiffe://example.org/shop', {}, key, 1, ['ES256', 'RS256']);
    await expect(change('RotateKey', { algorithms: ['RS256', 'PS256'] })).rejects.toThrow(
      'PS256 is not among',
    );
  });
});

it('says when the broker has put a key on one token', async () => {
  const create = (name: string, algorithm: string, tokens: string[] = []) =>
    admin('CreateKey', { key: name, algorithms: [algorithm], tokens });
  expect(await create('app/ed', 'Ed25519')).toMatchObject({ soleToken: 'one' });
  expect(await create('app/named', 'Ed25519', ['two'])).toMatchObject({ soleToken: '' });
  expect(await admin('RotateKey', { key: 'app/ed' })).toMatchObject({ soleToken: '' });
  expect(await create(key, 'ES256')).toMatchObject({ soleToken: '' });
  const toEd25519 = { algorithms: ['Ed25519'] };
  expect(JSON.stringify(await change('PlanRotations', toEd25519))).toContain('goes on one token');
  expect(await change('RotateKey', toEd25519)).toMatchObject({ soleToken: 'one' });
});

describe('data from before a change of algorithm', () => {
  const named = { key, version: 0, algorithm: '' };
  const bytes = Buffer.from('a row');
  async function switchTo(algorithm: string): Promise<void> {
    broker.policyIs('');
    await change('RotateKey', { algorithms: [algorithm] });
    broker.keys.policy = policyOf(POLICY);
  }

  it.each([
    ['RSA-OAEP-256', 'A256GCM'],
    ['A256GCM', 'RSA-OAEP-256'],
  ])('still decrypts and re-encrypts from %s to %s', async (before, after) => {
    await broker.keys.create(key, before);
    broker.keys.policy = policyOf(POLICY);
    const { encryption } = broker.keys.keyUse;
    const bound = { key, associatedData: new Uint8Array() };
    const old = await encryption.encrypt(callerOf(), callFor(), { ...named, ...bound, plaintext: bytes });
    await switchTo(after);
    const moved = await encryption.reEncrypt(callerOf(), callFor(), { ...bound, ciphertext: old.ciphertext });
    expect(moved.version).toBe(2);
    for (const { ciphertext } of [old, moved]) {
      const { plaintext } = await encryption.decrypt(callerOf(), callFor(), { ...bound, ciphertext });
      expect(Buffer.from(plaintext)).toEqual(bytes);
    }
  });

  it('still verifies as a MAC', async () => {
    await broker.keys.create(key, 'HS256');
    broker.keys.policy = policyOf(POLICY);
    const { macs } = broker.keys.keyUse;
    const { mac } = await macs.compute(callerOf(), callFor(), { ...named, message: bytes });
    await switchTo('HS512');
    const verdict = await macs.verify(callerOf(), callFor(), { ...named, message: bytes, mac });
    expect(verdict).toMatchObject({ valid: true, version: 1 });
  });
});
