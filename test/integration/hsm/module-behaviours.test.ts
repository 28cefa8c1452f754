// @module-tag slow

/** Runs key administration and a real worker against the behaviours in Google's, Yubico's and Nitrokey's sources. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { kindOf } from '../../../broker/keys/expected-attributes.ts';
import type { KeyVersion } from '../../../broker/keys/key-catalog.ts';
import { UnfinishedObjects } from '../../../broker/keys/unfinished-objects.ts';
import { isServing } from '../../../hsm-adapters/adapter.ts';
import { vendorFirmware } from '../../../hsm-adapters/firmware.ts';
import type { ProfileOverrides } from '../../../hsm-adapters/profiles/profile.ts';
import { soon } from '../../conformance/adapters/module-under-test.ts';
import { catalogIn } from '../../fakes/cluster/stores.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { NETHSM_3, NEWER_MODULES, type Switches, VENDORS, VendorModule } from '../../fakes/vendor-module.ts';
import { countObjects, createToken, type ExistingKey } from '../../fakes/vendor-token.ts';
import { becomes, KeyUseUnderLoad, openWorker } from '../../fault/tokens/harness.ts';

const CKR_DEVICE_ERROR = 0x30;
const CKR_SESSION_COUNT = 0xb1;
const REF = 0xffff_fff0;
const LONG_NAME = `app/${'a-long-name/'.repeat(6)}key`;
const EC = { spec: { type: 'ec', curve: 'P-256' }, purpose: 'sign' } as const;
const existing = (type: ExistingKey['type'], label: string) => ({
  type,
  label,
  id: Buffer.from(label),
  decrypts: type === 'rsa',
});

async function start(
  profile: string,
  switches: Switches,
  { keys = [] as ExistingKey[], overrides = {} as ProfileOverrides, pin = '123456' } = {},
) {
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-behaviours-'));
  const owner = { uid: process.getuid!(), gid: process.getgid!() };
  const SOFTHSM2_CONF = createToken(directory, { label: 'a', pin: '123456', owner, keys });
  const path = join(directory, 'pin');
  writeFileSync(path, pin, { mode: 0o600 });
  const device = new VendorModule(MODULE, switches);
  const environment = { SOFTHSM2_CONF, ...device.environment };
  const token = openWorker(
    {
      name: 'a',
      module: device.module,
      profile,
      overrides,
      label: 'a',
      pin: { kind: 'file', path },
      sessions: 4,
      directory,
      environment,
      groups: [],
      hangLimitMs: 120_000,
    },
    () => undefined,
  );
  Object.assign(token, { settings: { profile, overrides } });
  const broker = new KeyUseUnderLoad([token], []);
  onTestFinished(async () => {
    await broker.close();
    device.remove();
    rmSync(directory, { recursive: true });
  });
  await becomes(token, ({ state }) => state !== 'starting');
  const request = (key: string, algorithm: string) => ({
    key,
    purpose: '',
    algorithms: [algorithm],
    verify: '',
  });
  const refOf = ({ id }: KeyVersion) => broker.keys.bindings(id)[0]!.object;
  return {
    device,
    token,
    broker,
    directory,
    refOf,
    create: (key: string, algorithm = 'ES256') =>
      broker.administration.create({ ...request(key, algorithm), tokens: [], modulusBits: 0 }),
    adopt: (label: string, algorithm = 'ES256') =>
      broker.administration.importKey({
        ...request(`app/${label}`, algorithm),
        token: 'a',
        source: { label },
      }),
    sign: (key: KeyVersion) =>
      token.sign({ object: refOf(key), algorithm: 'ES256', data: Buffer.alloc(32, 1) }, soon()),
    async destroy(key: KeyVersion) {
      const { ckaId, publicKey } = key.objects[0]!;
      await token.administration.bind(REF, { ckaId, kind: kindOf(key) });
      await token.administration.destroyBound(REF, publicKey);
    },
    async list() {
      const pages = [await token.administration.list('')];
      while (pages.at(-1)!.cursor !== '') pages.push(await token.administration.list(pages.at(-1)!.cursor));
      return pages.flatMap(({ objects }) => objects).filter(({ kind }) => kind !== 'public-key');
    },
  };
}

const CURVES = ['ES256', 'ES384', 'ES512', 'Ed25519'];
const YUBIHSM = [...CURVES, 'PS256', 'RSA-OAEP-256', 'HS256', 'HS384', 'HS512'];

it.each([
  ['yubihsm', '2.6', VENDORS.yubihsm, YUBIHSM, 2, 40],
  ['yubihsm', '2.8', NEWER_MODULES.yubihsm, YUBIHSM, 2, 40],
  ['nethsm', '2.0', VENDORS.nethsm, CURVES, 16, 16],
  ['nethsm', '2.2', NEWER_MODULES.nethsm, CURVES, 16, 16],
  ['nethsm', '3.0 on software 4', NETHSM_3.software4, ['ES256'], 16, 16],
  ['nethsm', '3.0 on software 5', NETHSM_3.software5, ['ES256'], 16, 16],
])(
  'creates, rotates, lists and destroys each type of key on a simulated %s module of version %s',
  async (profile, _, switches, algorithms, idBytes, labelBytes) => {
    const { broker, create, destroy, list, directory } = await start(profile, switches);
    for (const algorithm of algorithms) {
      const first = await create(`${LONG_NAME}-${algorithm}`, algorithm);
      const next = await broker.administration.prepareNext(first.name, []);
      const lengths = (await list()).map(({ ckaId, label }) => [ckaId.length / 2, label.length]);
      expect(lengths).toEqual(new Array(2).fill([idBytes, labelBytes]));
      await destroy(first);
      await destroy(next);
      expect(countObjects(directory)).toBe(0);
    }
  },
);

it('destroys a Cloud KMS key, whose public key object cannot be destroyed', async () => {
  const { adopt, destroy, directory } = await start('kmsp11', VENDORS.kmsp11, {
    keys: [existing('ec', 'key')],
  });
  await destroy(await adopt('key'));
  expect(countObjects(directory)).toBe(0);
});

describe('CKA_ID and label handling', () => {
  it('knows a NetHSM key by its label, or else by its ID, also after an upgrade of the module', async () => {
    const long = 'x'.repeat(40);
    const key = (id: string, label = '') => ({ ...existing('ec', id), label });
    const keys = [key('tls'), key(long), key('other', 'named'), key('twin'), key('second', 'twin')];
    const { device, token, list } = await start('nethsm', NEWER_MODULES.nethsm, { keys });
    const find = async (label: string) => {
      const found = await token.administration.bind(REF, { label, kind: 'private' });
      return [Buffer.from(found.ckaId, 'hex').toString(), found.label];
    };
    for (const switches of [NEWER_MODULES.nethsm, NETHSM_3.software5]) {
      device.set(switches);
      for (const id of ['tls', long]) expect(await find(id)).toEqual([id, id]);
    }
    expect(await find('named')).toEqual(['other', 'named']);
    await expect(find('other')).rejects.toMatchObject({ reason: 'KEY_MISSING_ON_TOKEN' });
    await expect(find('twin')).rejects.toThrow('2 private keys');
    expect((await list()).map(({ label }) => label).sort()).toEqual(['named', 'tls', 'twin', 'twin', long]);
  });

  it.each(['yubihsm', 'nethsm'] as const)(
    'the HSM profile %s finds a key whose CKA_ID is 16 binary bytes, the format that Lastmile 0.2.0 used',
    async (profile) => {
      const id = Buffer.alloc(16, 0xfe);
      const { token } = await start(profile, NEWER_MODULES[profile], {
        keys: [{ type: 'ec', label: 'app/key#1', id }],
      });
      const ckaId = id.toString('hex');
      expect(await token.administration.bind(REF, { ckaId, kind: 'private' })).toMatchObject({ ckaId });
    },
  );

  it.each([
    [{ idFormat: 'binary' }, VENDORS.nethsm],
    [{ idFormat: 'binary', idBytes: 64 }, NEWER_MODULES.nethsm],
  ] as const)(
    'reports OPERATION_UNSUPPORTED when NetHSM rejects the CKA_ID produced by the overrides %j',
    async (overrides, switches) => {
      const { create, token } = await start('nethsm', switches, { overrides });
      await expect(create(LONG_NAME)).rejects.toMatchObject({
        reason: 'OPERATION_UNSUPPORTED',
        message: expect.stringMatching(/refused.*CKA_ID or label.*lastmile doctor/),
      });
      expect([token.state, token.loginGeneration]).toEqual(['ready', 1]);
    },
  );

  it('retries with another two-byte CKA_ID after a collision, and keeps the key that already had that ID', async () => {
    const { token, create, directory, list } = await start('yubihsm', VENDORS.yubihsm);
    const { generate } = token.administration;
    vi.spyOn(token.administration, 'generate').mockImplementationOnce(async (object) => {
      await generate({ ...object, label: 'app/key#1' });
      return generate(object);
    });
    await create('app/key');
    expect((await list()).map(({ label }) => label).sort()).toEqual([
      'app/key#1',
      expect.stringMatching(/^app\/key#1~/),
    ]);
    expect(countObjects(directory)).toBe(4);
  });

  it("cleanup after an interrupted key creation deletes the broker's object, but not another application's with the same CKA_ID", async () => {
    const { token, broker, directory, list } = await start('yubihsm', VENDORS.yubihsm);
    const options = {
      directory,
      catalog: catalogIn(broker.store),
      keys: broker.keys,
      audit: broker.log,
    };
    const own = { ...EC, ckaId: '0101', label: 'app/key#1~00000001' };
    const lost = { ...EC, ckaId: '0102', label: 'app/key#1~00000002' };
    for (const object of [own, lost])
      await new UnfinishedObjects(options).begin('app/key', 1, object, [token]);
    await token.administration.generate(own);
    await token.administration.generate({ ...lost, label: 'foreign' });
    const restarted = new UnfinishedObjects(options);
    await restarted.sweep();
    expect(await list()).toMatchObject([{ label: 'foreign' }]);
    expect([countObjects(directory), restarted.hasWork]).toEqual([2, false]);
  });

  it("fails key creation without deleting an existing key if the module returns that key's handle for the new one", async () => {
    const { device, create, list } = await start('softhsm2', {});
    await create('app/old', 'HS256');
    device.set({ staleHandles: true });
    await expect(create('app/new', 'HS256')).rejects.toThrow('differs from the template');
    expect(await list()).toMatchObject([{ label: 'app/old#1' }]);
  });

  it('never reuses an ID, and reports when IDs are exhausted', async () => {
    const { create, destroy } = await start(
      'softhsm2',
      {},
      { overrides: { idFormat: 'alphanumeric', idBytes: 1 } },
    );
    for (let at = 0; at < 36; at++) await destroy(await create(`app/${at}`, 'HS256'));
    await expect(create('app/last')).rejects.toThrow('raise `id_bytes`');
  });
});

describe.each(['yubihsm', 'nethsm', 'kmsp11'] as const)(
  'error recovery with a simulated %s PKCS#11 module',
  (profile) => {
    it('keeps all sessions usable after repeated bad ciphertexts and requests for a key that the device denies', async () => {
      const keys = [existing('ec', 'good'), existing('ec', 'denied'), existing('rsa', 'oaep')];
      const { device, token, adopt, sign, refOf } = await start(profile, VENDORS[profile], { keys });
      const [good, denied, oaep] = [
        await adopt('good'),
        await adopt('denied'),
        await adopt('oaep', 'RSA-OAEP-256'),
      ];
      const none = new Uint8Array();
      const damaged = {
        object: refOf(oaep),
        algorithm: 'RSA-OAEP-256',
        sealed: Buffer.alloc(256, 1),
        iv: none,
        associatedData: none,
      } as const;
      // A diagnosis that takes too long is reported as SESSION_LIMIT.
      const refusal = (reason: string) => ({ reason: expect.toBeOneOf([reason, 'SESSION_LIMIT']) });
      device.set({ deniedKey: 'denied' });
      for (let round = 0; round < 8; round++) {
        await expect(token.decrypt(damaged, soon())).rejects.toMatchObject(refusal('CIPHERTEXT_REJECTED'));
      }
      expect(token.state).toBe('ready');
      for (let round = 0; round < 8; round++) {
        await expect(sign(denied)).rejects.toMatchObject(refusal('KEY_UNUSABLE'));
      }
      await Promise.all(Array.from({ length: 4 }, () => sign(good)));
      expect([isServing(token), token.loginGeneration]).toEqual([true, 1]);
      device.set({ deniedKey: undefined });
      expect(await sign(denied)).toHaveLength(64);
    });

    it("returns 1 and 1,024 random bytes despite the module's C_GenerateRandom size limits", async () => {
      const { token } = await start(profile, VENDORS[profile]);
      for (const bytes of [1, 1024]) expect(await token.random(bytes, soon())).toHaveLength(bytes);
    });
  },
);

it('a simulated Cloud KMS token still signs after random number requests fail and after a temporary signing error', async () => {
  const switches = {
    ...VENDORS.kmsp11,
    failingFunctions: ['C_GenerateRandom'],
    failureCode: CKR_DEVICE_ERROR,
  } as const;
  const { device, token, adopt, sign, broker } = await start('kmsp11', switches, {
    keys: [existing('ec', 'key')],
  });
  const key = await adopt('key');
  await token.probe(soon());
  for (let round = 0; round < 8; round++)
    await expect(token.random(32, soon())).rejects.toThrow('CKR_DEVICE_ERROR');
  expect([token.state, token.loginGeneration]).toEqual(['ready', 1]);
  device.set({ failingFunctions: ['C_Sign'] });
  await expect(sign(key)).rejects.toThrow('CKR_DEVICE_ERROR');
  device.set({ failingFunctions: undefined });
  await broker.keys.settled();
  expect(await sign(key)).toHaveLength(64);
});

it('logs in to a YubiHSM once it has a free session, and unpacks its firmware version', async () => {
  const { device, token } = await start('yubihsm', {
    ...VENDORS.yubihsm,
    firmware: 231,
    failingFunctions: ['C_Login'],
    failureCode: CKR_SESSION_COUNT,
  });
  expect(token.state).toBe('down');
  device.set({ failingFunctions: undefined });
  await becomes(token, ({ state }) => state === 'ready');
  expect(vendorFirmware(token.info!)).toBe('2.3.1');
});

it('names a wrong passphrase as a possible cause when NetHSM refuses a login', async () => {
  const { token } = await start('nethsm', VENDORS.nethsm, { pin: '654321' });
  expect([token.state, token.advice]).toEqual(['down', expect.stringContaining('the PIN is wrong, or')]);
});

describe('an unreadable attribute', () => {
  it('lists the attribute as unknown for any error code, and refuses the import if the attribute is security-relevant', async () => {
    const { device, adopt, create, list } = await start('softhsm2', {}, { keys: [existing('ec', 'key')] });
    for (const failureCode of [5, 6, 7, CKR_DEVICE_ERROR, 0x8000_0001])
      for (const [attribute, message, listed] of [
        ['CKA_SENSITIVE', 'CKA_SENSITIVE', { unreadFlags: ['sensitive'] }],
        ['CKA_EXTRACTABLE', 'CKA_EXTRACTABLE', { unreadFlags: ['extractable'] }],
        ['CKA_UNWRAP', 'may also unwrap', { unreadFlags: ['unwrap'] }],
        ['CKA_KEY_TYPE', 'CKA_KEY_TYPE cannot be read', { keyType: 'unknown' }],
      ] as const) {
        device.set({ failureCode, failingAttributes: [attribute] });
        expect(await list()).toMatchObject([{ label: 'key', ...listed }]);
        await expect(adopt('key')).rejects.toThrow(message);
      }
    device.set({ failingAttributes: ['CKA_ALLOWED_MECHANISMS', 'CKA_ALWAYS_AUTHENTICATE', 'CKA_WRAP'] });
    expect([await adopt('key'), await create('app/new')]).toMatchObject([
      { state: 'active' },
      { state: 'active' },
    ]);
  });

  it('listing keys fails with CKR_DEVICE_ERROR if the device is gone, even though the module answers searches from its cache', async () => {
    const { device, list } = await start('softhsm2', {}, { keys: [existing('ec', 'key')] });
    device.set({
      failureCode: CKR_DEVICE_ERROR,
      failingFunctions: ['C_GetAttributeValue', 'C_GetTokenInfo'],
    });
    await expect(list()).rejects.toThrow('CKR_DEVICE_ERROR');
  });
});

describe('PKCS#11 key generation templates', () => {
  it('creates an Ed25519 key, without a profile override, on a module that identifies the curve by name', async () => {
    const { create } = await start('generic', { namedEdwardsCurve: true });
    expect((await create('app/key', 'Ed25519')).spec).toEqual({ type: 'ed25519' });
  });

  it('applies a template override only to the key types, object classes and purposes that it selects', async () => {
    const templates = [
      { attribute: 'CKA_LABEL', value: 'omit', keys: ['P-384'] },
      {
        attribute: 'CKA_ALLOWED_MECHANISMS',
        value: 'hex:7102000000000000',
        object: 'secret',
        purpose: 'mac',
      },
    ] as const;
    const { create, list } = await start('softhsm2', {}, { overrides: { templates } });
    for (const algorithm of ['ES256', 'ES384', 'HS512', 'A256GCM'])
      await create(`app/${algorithm}`, algorithm);
    expect((await list()).map(({ algorithms, label }) => `${algorithms} ${label}`).sort()).toEqual([
      'A256GCM app/A256GCM#1',
      'ES256 app/ES256#1',
      'ES384 ',
      'HS512 app/HS512#1',
    ]);
  });

  it.each(['CKA_SENSITIVE', 'CKA_TOKEN', 'CKA_MODIFIABLE', 'CKA_UNWRAP'])(
    'fails and destroys the new key if omitting %s from the template gives it a weaker default',
    async (attribute) => {
      const { create, directory } = await start(
        'softhsm2',
        {},
        { overrides: { templates: [{ attribute, value: 'omit', object: 'private' }] } },
      );
      await expect(create('app/key')).rejects.toThrow('differs from the template');
      expect(countObjects(directory)).toBe(0);
    },
  );
});
