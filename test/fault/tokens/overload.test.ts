/** Runs key use and a real worker against a device that refuses some of its calls, under every HSM profile. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { KeyAccount } from '../../../broker/incident/reconciliation/key-account.ts';
import { EncryptionCounter } from '../../../broker/keys/gcm-limits.ts';
import { verdictOf } from '../../../broker/keys/tokens/token-health.ts';
import { GuardedToken } from '../../../broker/keyuse/guarded-token.ts';
import { ckr } from '../../../hsm-adapters/pkcs11/cryptoki/ckr.ts';
import { PROFILE_NAMES, PROFILES } from '../../../hsm-adapters/profiles/profiles.ts';
import { UseMeter } from '../../../hsm-adapters/supervisor/use-meter.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { callerOf, callFor } from '../../fakes/key-use/key-use-fixture.ts';
import { ALWAYS, FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { SEED } from '../../fakes/runner/seed.ts';
import { type Switches, VENDORS, VendorModule } from '../../fakes/vendor-module.ts';
import { createToken } from '../../fakes/vendor-token.ts';
import { KeyUseUnderLoad, openWorker } from './harness.ts';

const KEY_TYPES = { ES256: 'ec', HS256: 'hmac', A256GCM: 'aes', 'RSA-OAEP-256': 'rsa' } as const;
const CODES = [
  ...['CKR_FUNCTION_FAILED', 'CKR_DEVICE_ERROR', 'CKR_GENERAL_ERROR', 'CKR_DEVICE_MEMORY'].map(ckr),
  0x8000_0004,
];
const CALLS = [
  'C_OpenSession',
  'C_CloseSession',
  'C_SignInit',
  'C_Sign',
  'C_EncryptInit',
  'C_Encrypt',
  'C_DecryptInit',
  'C_Decrypt',
  'C_GenerateRandom',
  'C_GetTokenInfo',
  'C_FindObjectsInit',
  'C_GetAttributeValue',
] as const;
const message = Buffer.from('a row');
const use = (algorithm: string) => ({
  key: `app/${KEY_TYPES[algorithm]}`,
  version: 0,
  algorithm,
  associatedData: new Uint8Array(),
});

/** Provides a key for each of `wanted` that the profile supports. `inner` is between the simulated device and SoftHSM2. */
async function start(
  profile: string,
  wanted = Object.keys(KEY_TYPES),
  inner?: FaultyCryptoki,
  switches: Switches = {},
) {
  const { lacks, libraryParameters } = PROFILES.get(profile)!;
  const algorithms = wanted.filter((algorithm) => !lacks.includes(algorithm));
  const directory = mkdtempSync(join(tmpdir(), 'lastmile-overload-'));
  // An imported AES key only decrypts, so that key is generated, even on Cloud KMS.
  const imported = algorithms.filter((algorithm) => algorithm !== 'A256GCM');
  const overrides = { makes: ['aes'] };
  const keys = imported.map((label) => ({
    type: KEY_TYPES[label],
    label,
    id: Buffer.from(label),
    decrypts: KEY_TYPES[label] === 'rsa',
  }));
  const owner = { uid: process.getuid!(), gid: process.getgid!() };
  const SOFTHSM2_CONF = createToken(directory, { label: 'a', pin: '123456', owner, keys });
  const path = join(directory, 'pin');
  writeFileSync(path, '123456', { mode: 0o600 });
  const device = new VendorModule(inner?.module ?? MODULE, {
    oaepSha256: true,
    ...VENDORS[profile],
    labelOnlyTemplates: false,
    seed: SEED,
    ...switches,
  });
  const meter = new UseMeter();
  const config = {
    name: 'a',
    module: device.module,
    profile,
    overrides,
    label: 'a',
    pin: { kind: 'file', path },
    sessions: 4,
    directory,
    environment: {
      SOFTHSM2_CONF,
      ...device.environment,
      ...inner?.environment,
      ...(libraryParameters && { [libraryParameters]: 'ignored' }),
    },
    groups: [],
    hangLimitMs: 120_000,
  } as const;
  const token = openWorker(config, () => undefined, undefined, meter);
  Object.assign(token, { settings: { profile, overrides } });
  const broker = new KeyUseUnderLoad([token], []);
  onTestFinished(async () => {
    vi.restoreAllMocks();
    await broker.close();
    device.remove();
    inner?.remove();
    rmSync(directory, { recursive: true });
  });
  await broker.begin(algorithms.includes('A256GCM') ? [['app/aes', 'A256GCM']] : []);
  for (const label of imported) {
    await broker.administration.importKey({
      key: use(label).key,
      purpose: '',
      algorithms: [label],
      verify: '',
      token: 'a',
      source: { label },
    });
  }
  return { broker, token, device, algorithms, pinFile: path, meter: meter.of(token.info!.serial) };
}

async function startWithAesKey(profile: string, switches?: Switches) {
  const module = new FaultyCryptoki(MODULE);
  const started = await start(profile, ['A256GCM'], module, switches);
  const { broker } = started;
  const encrypt = () =>
    broker.keyUse.encryption.encrypt(callerOf(), callFor(), { ...use('A256GCM'), plaintext: message });
  return { ...started, module, encrypt };
}

/** Returns a valid request for each operation of a key. */
async function requestsFor({ keyUse: { signing, macs, encryption } }: KeyUseUnderLoad, algorithm: string) {
  const send = (service, method: string, fields: object) =>
    service[method](callerOf(), callFor(), { ...use(algorithm), ...fields });
  if (algorithm === 'ES256')
    return [() => send(signing, 'sign', { content: { kind: 'message', bytes: message }, der: false })];
  if (algorithm === 'HS256') {
    const { mac } = await send(macs, 'compute', { message });
    return [
      async () => expect((await send(macs, 'compute', { message })).mac).toEqual(mac),
      async () => expect((await send(macs, 'verify', { message, mac })).valid).toBe(true),
    ];
  }
  const { ciphertext } = await send(encryption, 'encrypt', { plaintext: message });
  return [
    () => send(encryption, 'encrypt', { plaintext: message }),
    () => send(encryption, 'generateDataKey', { length: 32 }),
    () => send(encryption, 'reEncrypt', { ciphertext }),
    async () => expect((await send(encryption, 'decrypt', { ciphertext })).plaintext).toEqual(message),
  ];
}

it.each(PROFILE_NAMES)(
  'a %s token that refuses 2 and then 30 in 100 calls is never quarantined, and serves everything afterwards',
  async (profile) => {
    const { broker, token, device, algorithms } = await start(profile);
    const requests = [() => broker.keyUse.random.draw(callerOf(), callFor(), 32)];
    for (const algorithm of algorithms) requests.push(...(await requestsFor(broker, algorithm)));
    const outcomes = new Set<string>();
    for (const failingPercent of [2, 30]) {
      for (const failureCode of CODES) {
        device.set({ failingPercent, failureCode, failingFunctions: CALLS });
        for (const request of [...requests, ...requests, ...requests]) {
          outcomes.add(
            await request().then(
              () => 'ok',
              (error) => error.reason ?? String(error),
            ),
          );
        }
        await broker.keys.selfTestAll(token);
        expect(algorithms.filter((one) => broker.keys.isRefuted(token, `${use(one).key}#1`))).toEqual([]);
        expect(token.state).not.toBe('blocked');
      }
    }
    expect(['ok', 'BUSY', 'TOKEN_UNREACHABLE']).toEqual(expect.arrayContaining([...outcomes]));
    expect(broker.pool.load(token).errors.size).toBeGreaterThan(0);

    device.set({ failingFunctions: undefined });
    await broker.recovered();
    const isBack = () => {
      const { marks, circuit } = broker.pool.load(token);
      return marks.length === 0 && circuit !== 'open' && broker.keys.report(token).unusable.size === 0;
    };
    await vi.waitUntil(() => broker.tick().then(isBack), { interval: 1, timeout: 20_000 });
    for (const request of requests) await request();
  },
);

it.each([
  ['cloudhsm', ckr('CKR_FUNCTION_FAILED')],
  ['kmsp11', ckr('CKR_DEVICE_ERROR')],
  ['generic', 0x8000_0004],
  ['softhsm2', ckr('CKR_FUNCTION_FAILED')],
])(
  'a %s token whose quota refuses every call answers BUSY, and keeps its worker',
  async (profile, failureCode) => {
    const { broker, token, device, algorithms } = await start(profile, ['ES256', 'HS256', 'A256GCM']);
    const requests = [() => broker.keyUse.random.draw(callerOf(), callFor(), 32)];
    for (const algorithm of algorithms) requests.push(...(await requestsFor(broker, algorithm)));
    device.set({ failingPercent: 100, failureCode, failingFunctions: CALLS });
    for (const request of [...requests, ...requests]) {
      await expect(request()).rejects.toMatchObject({ reason: 'BUSY' });
      await broker.tick();
    }
    await broker.pool.marks.settled();
    device.set({ failingFunctions: undefined });
    for (const request of requests) await request();
    expect([token.restarts, token.loginGeneration]).toEqual([0, 1]);
  },
);

it('counts every repeated encryption against its key, and reconciles the repeats', async () => {
  const { broker, module, meter, encrypt } = await startWithAesKey('cloudhsm');
  const take = vi.spyOn(EncryptionCounter.prototype, 'take');
  const before = module.calls('C_Encrypt');
  module.fail('C_Encrypt', 'CKR_FUNCTION_FAILED', 3, 'after');
  await encrypt();
  expect(broker.uses).toMatchObject([{ attempts: [{ outcome: 'ok' }] }]);
  module.fail('C_Decrypt', 'CKR_FUNCTION_FAILED', 1, 'after');
  await encrypt();

  await Promise.all([...meter.workers].map((worker) => worker.count()));
  const tally = meter.of(broker.version('app/aes').objects[0]!.ckaId);
  const account = new KeyAccount(tally);
  // Each audit entry stands for an encryption and its check.
  account.entries = 4;
  const counted = module.calls('C_Encrypt') + module.calls('C_Decrypt');
  expect(account.compareWorker()).toBe(0);
  expect(account.compareEntries(0, 0)).toBe(0);
  expect(account.compareToken(counted, { before: tally, after: tally, now: 0, delayMs: 0 })).toBe(0);

  module.fail('C_OpenSession', 'CKR_FUNCTION_FAILED', 5);
  module.fail('C_GenerateKey', 'CKR_FUNCTION_FAILED', 5);
  module.fail('C_Encrypt', 'CKR_FUNCTION_FAILED', 2, 'after');
  await broker.begin([['app/new', 'A256GCM']]);
  expect([take.mock.calls.length, module.calls('C_Encrypt') - before]).toEqual([8, 8]);
});

it('repeats neither a use that is no longer allowed, nor a generation that created its key', async () => {
  const { broker, token, module } = await startWithAesKey('generic');
  const forbidRepeat = (hasUsedKey: boolean) => {
    if (hasUsedKey) throw new Error('frozen');
  };
  const guarded = new GuardedToken(
    token,
    forbidRepeat,
    () => undefined,
    true,
    async () => true,
  );
  guarded.reserve(() => message);
  const { object } = broker.keys.bindings('app/aes#1')[0]!;
  module.fail('C_Encrypt', 'CKR_FUNCTION_FAILED');
  await expect(guarded.encrypt(object, message, message, callFor(), async () => undefined)).rejects.toThrow(
    'may not be repeated',
  );

  const before = module.calls('C_GenerateKey');
  module.fail('C_GenerateKey', 'CKR_FUNCTION_FAILED', 1, 'after');
  await expect(broker.begin([['app/new', 'A256GCM']])).rejects.toThrow('CKR_FUNCTION_FAILED');
  expect(module.calls('C_GenerateKey')).toBe(before + 1);
});

it.each(['softhsm2', 'generic'])('a busy %s token keeps its worker and finds its keys', async (profile) => {
  const { broker, token, module, encrypt } = await startWithAesKey(profile);
  module.fail('C_GetTokenInfo', 'CKR_FUNCTION_FAILED', 2);
  module.fail('C_Encrypt', 'CKR_FUNCTION_FAILED');
  await encrypt();
  for (const call of ['C_FindObjects', 'C_GetAttributeValue'] as const)
    module.fail(call, 'CKR_FUNCTION_FAILED', 5);
  const version = broker.version('app/aes');
  expect(await broker.keys.selfTestNow(version, version.objects[0]!)).toBe(true);
  expect([token.state, token.loginGeneration]).toEqual(['ready', 1]);
});

it.each(['softhsm2', 'cloudhsm', 'nethsm'])(
  'a %s token that refuses sessions needs no operator',
  async (profile) => {
    const module = new FaultyCryptoki(MODULE);
    module.fail('C_OpenSession', 'CKR_FUNCTION_FAILED', 2);
    const { broker, token } = await start(profile, ['ES256'], module);
    expect(module.fired('C_OpenSession')).toBe(2);

    module.fail('C_OpenSession', 'CKR_FUNCTION_FAILED', 3);
    const version = broker.version('app/ec');
    expect(await broker.keys.selfTestNow(version, version.objects[0]!)).toBe(true);

    const [sign] = await requestsFor(broker, 'ES256');
    module.fail('C_OpenSession', 'CKR_GENERAL_ERROR', ALWAYS);
    // Each failure closes its session, until the pool has none.
    module.fail('C_Sign', 'CKR_SESSION_HANDLE_INVALID', ALWAYS);
    for (let i = 0; i < 6; i++)
      await expect(sign()).rejects.toMatchObject({
        reason: expect.stringMatching(/^(BUSY|TOKEN_UNREACHABLE)$/),
      });
    expect(token.state).not.toBe('blocked');
    module.heal();
    await vi.waitFor(() => broker.tick().then(sign), { timeout: 30_000 });
  },
);

it.each([
  ['softhsm2', '123456', 'ready', 2],
  ['softhsm2', '654321', 'blocked', 1],
  ['cloudhsm', '123456', 'blocked', 1],
])(
  'repeats a refused login only if reliable flags show no wrong PIN: %s with %s is %s',
  async (profile, pin, state, logins) => {
    const module = new FaultyCryptoki(MODULE);
    const { token, pinFile } = await start(profile, [], module);
    const before = module.calls('C_Login');
    writeFileSync(pinFile, pin);
    module.fail('C_Login', 'CKR_FUNCTION_FAILED', 1, 'after');
    await token.reconnect();
    await vi.waitUntil(() => token.state === 'blocked' || token.loginGeneration > 1, { timeout: 30_000 });
    expect([token.state, module.calls('C_Login') - before]).toEqual([state, logins]);
  },
);

it('logs in to Cloud KMS after a refused login, because that checks no PIN', async () => {
  const module = new FaultyCryptoki(MODULE);
  module.fail('C_Login', 'CKR_DEVICE_ERROR');
  const { token } = await start('kmsp11', [], module);
  expect([token.state, module.fired('C_Login')]).toEqual(['ready', 1]);
});

it.each([
  ['CKR_ENCRYPTED_DATA_INVALID', 2],
  ['CKR_FUNCTION_FAILED', 14],
  ['CKR_DEVICE_ERROR', 27],
])('a bad ciphertext that gets %s costs %i decryptions', async (code, decryptions) => {
  const { broker, module, encrypt } = await startWithAesKey('cloudhsm', { badTagCode: ckr(code) });
  const { ciphertext } = await encrypt();
  const before = module.calls('C_Decrypt');
  const request = { key: 'app/aes', ciphertext, associatedData: message };
  await expect(broker.keyUse.encryption.decrypt(callerOf(), callFor(), request)).rejects.toMatchObject({
    reason: 'CIPHERTEXT_REJECTED',
  });
  expect(module.calls('C_Decrypt') - before).toBe(decryptions);
});

it("keeps the time that a bad ciphertext takes out of the token's latency", async () => {
  const { broker, token } = await startWithAesKey('cloudhsm');
  const { object } = broker.keys.bindings('app/aes#1')[0]!;
  const bad = {
    object,
    algorithm: 'A256GCM',
    iv: Buffer.alloc(12),
    sealed: Buffer.alloc(32),
    associatedData: message,
  } as const;
  const error = await token.decrypt(bad, callFor()).catch((thrown) => thrown);
  expect([error.reason, verdictOf(error)]).toEqual(['CIPHERTEXT_REJECTED', 'nothing']);
});

it.each([
  ['cloudhsm', 'C_Decrypt', 'CKR_FUNCTION_FAILED', 'blocked'],
  ['cloudhsm', 'C_Encrypt', 'CKR_ENCRYPTED_DATA_INVALID', 'blocked'],
  ['softhsm2', 'C_Encrypt', 'CKR_GENERAL_ERROR', 'ready'],
  ['cloudhsm', 'C_Encrypt', 'CKR_FUNCTION_FAILED', 'ready'],
] as const)(
  'withholds the result if a %s token corrupts %s and reports bad tags as %s, and the token is then %s',
  async (profile, call, code, state) => {
    const { broker, token, module, encrypt } = await startWithAesKey(profile, { badTagCode: ckr(code) });
    module.corrupt(call, ALWAYS);
    await expect(encrypt()).rejects.toThrow();
    await broker.pool.marks.settled();
    expect(token.state).toBe(state);
    expect(broker.pool.marks.of(token)).toHaveLength(state === 'ready' ? 1 : 0);
  },
);
