// @module-tag slow

import { chmodSync, chownSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from 'vitest';
import { diagnose } from '../../../broker/cli/commands/doctor/diagnose.ts';
import type { DoctorOptions, DoctorReport } from '../../../broker/cli/shared/doctor-report.ts';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { SMALLEST_CONFIG } from '../../fakes/instance/smallest-config.ts';
import { type Switches, VENDORS, VendorModule } from '../../fakes/vendor-module.ts';
import { MODULE, makeDirectory, makeToken } from './soft-token.ts';

vi.setConfig({ testTimeout: 120_000 });

const user = roleUsers().worker(8);
let device: VendorModule;
let switches: Switches = {};
let directory: string;
beforeAll(() => {
  device = new VendorModule(MODULE);
});
afterAll(() => device.remove());
beforeEach(() => {
  directory = makeDirectory();
  chmodSync(directory, 0o755);
  if (user !== undefined)
    for (const path of [directory, join(directory, 'tokens')]) chownSync(path, user.uid, user.gid);
  makeToken(directory, 'one', user);
});
afterEach(() => {
  device.set(Object.fromEntries(Object.keys(switches).map((name) => [name, undefined])));
  rmSync(directory, { recursive: true });
});

/** Examines a device that has these switches and no profile of its own. */
function examine(wanted: Switches, more: Partial<DoctorOptions> = {}): Promise<DoctorReport> {
  switches = wanted;
  device.set(wanted);
  return diagnose({
    module: device.module,
    profile: 'generic',
    label: 'one',
    serial: undefined,
    pinFile: join(directory, 'pin'),
    directory,
    environment: { SOFTHSM2_CONF: 'softhsm2.conf', ...device.environment },
    config: undefined,
    initialise: undefined,
    sessions: 1,
    measureMs: 10,
    hangLimitMs: 90_000,
    ...more,
  });
}

function storedObjects(): readonly string[] {
  const files = readdirSync(join(directory, 'tokens'), { recursive: true, encoding: 'utf8' });
  return files.filter((name) => name.endsWith('.object') && !name.endsWith('token.object'));
}

const rowOf = ({ examined }: DoctorReport, name: string) =>
  examined?.algorithms.find(({ algorithm }) => algorithm === name);

test('doctor names the attributes that an HSM rejects, and prints overrides that work when pasted into the config', async () => {
  const quirky = { ...VENDORS.cloudhsm, oaepSha256: false, typedHmacKeys: true, serial: '' };
  const first = await examine(quirky);
  expect(rowOf(first, 'ES256')).toMatchObject({ works: false, worksWithOverrides: true });
  expect(first.findings).toEqual(
    expect.arrayContaining([
      expect.stringContaining('the token refuses CKA_SIGN_RECOVER'),
      expect.stringContaining('blank serial number'),
    ]),
  );
  expect(first.overrides).toMatchObject({
    read_only_sessions: false,
    private_public_keys: true,
    typed_hmac_keys: true,
    gcm_iv: 'parameter',
    omits: ['CKA_COPYABLE', 'CKA_MODIFIABLE', 'CKA_SIGN_RECOVER', 'CKA_VERIFY_RECOVER'],
    key_wrap: { aes_kwp: 0x8000_216f },
  });
  expect(first.examined).toMatchObject({ logKey: 'ES256', end: 'done', left: [] });
  expect(storedObjects()).toEqual([]);

  for (const name of ['bundle.pem', 'broker.pem', 'broker.key', 'policy.yaml'])
    writeFileSync(join(directory, name), '', { mode: 0o600 });
  const config = { path: join(directory, 'lastmile.yaml'), token: 'one' };
  writeFileSync(config.path, `${SMALLEST_CONFIG}${first.recommended}`);
  const second = await examine(quirky, { config, profile: undefined });
  expect(second.examined).toMatchObject({ end: 'done', quirks: [] });
  for (const name of ['ES256', 'RS256', 'HS384', 'A256GCM']) expect(rowOf(second, name)?.works).toBe(true);
  expect(second.examined?.wrapping).toContainEqual({ type: 'ec', works: true, why: undefined });
  expect(second.overrides).toEqual(first.overrides);

  // `identity` stands for a device without a serial. Another device with the same label gets no PIN.
  await expect(examine({ ...quirky, serial: 'cafe' }, { config })).rejects.toThrow('no token matches');
});

test('on a simulated NetHSM, `doctor` removes all its test keys and recommends deriving key usage from allowed mechanisms', async () => {
  const report = await examine(VENDORS.nethsm);
  expect(report.overrides).toMatchObject({
    lacks: expect.arrayContaining(['A256GCM']),
    usage_from_mechanisms: true,
    key_wrap: { wraps: [] },
  });
  expect(report.examined).toMatchObject({ end: 'done', logKey: 'Ed25519', left: [] });
  expect(storedObjects()).toEqual([]);
});

test('doctor detects an HSM that appends the GCM IV to the ciphertext, and reports test keys that it cannot delete', async () => {
  const report = await examine({
    gcmIv: 'suffix',
    missingFunctions: ['C_DestroyObject', 'C_GenerateKeyPair'],
  });
  expect(report.overrides).toMatchObject({ gcm_iv: 'suffix', gcm_iv_bytes: 16 });
  expect(report.examined?.left).toHaveLength(storedObjects().length);
  expect(report.findings.join()).toContain('may remain on the token');
  expect(report.examined?.logKey).toBe('none');
});

test('`doctor` recommends listing an algorithm that the token does not offer as unsupported (`lacks`) in the HSM profile', async () => {
  const report = await examine(
    { ...VENDORS.lunaFips, missingFunctions: ['C_GenerateKeyPair'] },
    { profile: 'luna' },
  );
  expect(report.overrides).toMatchObject({ lacks: expect.arrayContaining(['Ed25519']) });
  expect(report.overrides).toMatchObject({ lacks: expect.not.arrayContaining(['ES256']) });
});

test('doctor reports that no override helps when the HSM rejects every EC key template', async () => {
  const report = await examine({ labelOnlyTemplates: true });
  expect(report.findings.join()).toMatch(/refuses to create ec keys \(C_GenerateKeyPair.*no override helps/);
  expect(report.overrides).toBeUndefined();
});

test('doctor deletes its test keys from the token when it is interrupted', async () => {
  const report = examine({ delayMicros: 1000 });
  await vi.waitFor(() => expect(storedObjects()).not.toEqual([]), { timeout: 60_000, interval: 10 });
  process.emit('SIGHUP');
  expect((await report).examined).toMatchObject({ end: 'failed', endDetail: 'interrupted', left: [] });
  expect(storedObjects()).toEqual([]);
});

test.each([0x05, 0x06, 0x30, 0x31, 0x101, 0x8000_0004])(
  'doctor recommends no override when signing fails with the device error code %i',
  async (failureCode) => {
    const report = await examine(
      { failingFunctions: ['C_Sign', 'C_WrapKey'], failureCode, missingFunctions: ['C_GenerateKeyPair'] },
      { profile: 'softhsm2' },
    );
    expect(rowOf(report, 'HS256')?.works).toBe(false);
    expect(report.overrides).toBeUndefined();
  },
);

test('doctor suggests `max_message_bytes` and `shared_login` for an HSM that needs them, and accepts a vendor code for a bad GCM tag', async () => {
  const report = await examine({
    maxMessageBytes: 3000,
    tooLongCode: 0x21,
    badTagCode: 0x8000_0077,
    sharedLogin: true,
    missingFunctions: ['C_GenerateKeyPair'],
  });
  expect(report.overrides).toMatchObject({ max_message_bytes: 3000, shared_login: true });
  expect(report.findings.join()).not.toContain('damaged');
  expect(storedObjects()).toEqual([]);
});
