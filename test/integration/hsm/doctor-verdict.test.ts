// @module-tag slow
// @module-tag starts-first

import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import {
  type Examined,
  expectBrokerAgrees,
  runDoctor,
  workingAlgorithms,
} from '../../fakes/modules/doctor-verdict.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { NEWER_MODULES, type Switches, VENDORS, VendorModule } from '../../fakes/vendor-module.ts';
import { countObjects, createToken, type ExistingKey } from '../../fakes/vendor-token.ts';

vi.setConfig({ testTimeout: 180_000 });

const OLD_KEY = { keys: [{ label: 'old' }] };
/** Secret keys are quick to generate. */
const SECRET_ONLY: Switches = { missingFunctions: ['C_GenerateKeyPair'] };
/** The two halves of the key `old`. */
const OLD_OBJECTS = 2;

/** A simulated device that holds one EC key. */
function device(switches: Switches, faulty?: FaultyCryptoki, key: Partial<ExistingKey> = {}) {
  const parent = mkdtempSync(join(tmpdir(), 'lastmile-verdict-'));
  chmodSync(parent, 0o755);
  const directory = join(parent, 'token');
  const pinFile = join(parent, 'pin');
  writeFileSync(pinFile, '123456', { mode: 0o600 });
  const SOFTHSM2_CONF = createToken(directory, {
    label: 'one',
    pin: '123456',
    owner: roleUsers().worker(0) ?? userInfo(),
    keys: [{ type: 'ec', label: 'old', id: Buffer.from('old'), ...key }],
  });
  const vendor = new VendorModule(faulty?.module ?? MODULE, switches);
  onTestFinished(() => {
    vendor.remove();
    faulty?.remove();
    rmSync(parent, { recursive: true });
  });
  const environment = { SOFTHSM2_CONF, ...vendor.environment, ...faulty?.environment };
  return { module: vendor.module, label: 'one', directory, pinFile, environment };
}

/** Returns a progress listener that acts once, before the first step that matches. */
function at(step: RegExp, act: () => void) {
  let hasActed = false;
  return (now: string) => {
    if (hasActed || !step.test(now)) return;
    hasActed = true;
    act();
  };
}

type Row = [name: string, result: string, switches: Switches, more?: Partial<Examined>];

it.each<Row>([
  ...Object.entries(VENDORS).map(
    ([name, switches]): Row => [name, 'usable', switches, name === 'kmsp11' ? OLD_KEY : {}],
  ),
  ...Object.entries(NEWER_MODULES).map(([name, switches]): Row => [`newer ${name}`, 'usable', switches]),
  ['kmsp11 without a named key', 'undecided', VENDORS.kmsp11],
  [
    'Luna’s Crypto User',
    'usable',
    { ...VENDORS.luna, cryptoUser: true },
    { ...OLD_KEY, login: 'crypto-user' },
  ],
  ['a token without a login', 'usable', { ...SECRET_ONLY, implicitPin: '123456' }, { login: 'none' }],
  ['a write-protected token', 'usable', { writeProtected: true }, OLD_KEY],
  ['a token that denies the named key', 'unusable', { deniedKey: 'old', deniedCode: 0x68 }, OLD_KEY],
  [
    'handles that last one session',
    'unusable',
    { ...SECRET_ONLY, handlesPerSession: true, delayMicros: 2000 },
  ],
  ['decryption that ends at a restart', 'usable', { ...SECRET_ONLY, failingAfterRestart: ['C_DecryptInit'] }],
])('a broker agrees with doctor on %s: %s', async (_name, result, switches, more = {}) => {
  const options = { ...device(switches), ...more };
  const report = await runDoctor(options);
  expect(report.verdict?.result, report.examined?.endDetail).toBe(result);
  expect(report.initOptions === undefined).toBe(result === 'unusable');
  expect(countObjects(options.directory)).toBe(OLD_OBJECTS);
  await expectBrokerAgrees(report, options);
});

it.each([1, 2, 3])('a broker agrees with doctor on a token that grants %i sessions', async (limit) => {
  const options = device({ ...SECRET_ONLY, sessionsPerProcess: limit });
  const report = await runDoctor(options);
  expect(report.verdict).toMatchObject({ sessions: 1, result: limit === 3 ? 'usable' : 'undecided' });
  expect(countObjects(options.directory)).toBe(OLD_OBJECTS);
  await expectBrokerAgrees(report, options);
});

describe('the qualification', () => {
  it('tests the keys in turns on a token with room for two', async () => {
    const options = device({ ...SECRET_ONLY, maxKeys: 3 });
    expect(workingAlgorithms(await runDoctor(options))).toEqual(['HS256', 'HS384', 'HS512', 'A256GCM']);
    expect(countObjects(options.directory)).toBe(OLD_OBJECTS);
  });

  it('waits for a key generation that takes longer than the hang limit', async () => {
    const faulty = new FaultyCryptoki(MODULE);
    faulty.delay('C_GenerateKey', 6000);
    const onProgress = at(/trying HS384/, () => faulty.delay('C_GenerateKey', 0));
    const report = await runDoctor({ ...device(SECRET_ONLY, faulty), hangLimitMs: 4000, onProgress });
    expect(workingAlgorithms(report)).toContain('HS256');
  });

  it('removes its keys after a signal', async () => {
    const options = device(SECRET_ONLY);
    const warn = vi.fn();
    const report = await runDoctor({
      ...options,
      warn,
      onProgress: at(/creating a key for HS384/, () => process.emit('SIGHUP')),
    });
    expect(warn).toHaveBeenCalledWith(expect.stringContaining('removing the test keys'));
    expect(report).toMatchObject({
      examined: { endDetail: 'interrupted' },
      verdict: { result: 'undecided' },
    });
    expect(countObjects(options.directory)).toBe(OLD_OBJECTS);
  });

  it('goes on after a crash of the worker, and removes its keys', async () => {
    const faulty = new FaultyCryptoki(MODULE);
    const options = device(SECRET_ONLY, faulty);
    const report = await runDoctor({
      ...options,
      onProgress: at(/using HS384/, () => faulty.crash('C_Sign')),
    });
    expect(workingAlgorithms(report)).toEqual(['HS256', 'HS512', 'A256GCM']);
    expect(countObjects(options.directory)).toBe(OLD_OBJECTS);
  });

  it('refuses a token that returns a wrong result under load on one session', async () => {
    const faulty = new FaultyCryptoki(MODULE);
    const onProgress = at(/on 1 sessions/, () => faulty.corrupt('C_Sign', 1, 1));
    const report = await runDoctor({ ...device(SECRET_ONLY, faulty), onProgress });
    expect(report.verdict).toMatchObject({ result: 'unusable', why: 'it returns wrong results' });
  });

  it('tries a PIN that has become wrong once, and names the keys that remain', async () => {
    const faulty = new FaultyCryptoki(MODULE);
    const options = device(SECRET_ONLY, faulty);
    const onProgress = at(/after a restart/, () => writeFileSync(options.pinFile, '654321'));
    const report = await runDoctor({ ...options, onProgress });
    expect(faulty.wrongPins).toBe(1);
    expect(report.verdict?.result).toBe('undecided');
    expect(report.findings.join()).toContain('test keys may remain');
  });

  it('does not blame the token for a named key that cannot be imported', async () => {
    const { verdict } = await runDoctor({ ...device({}, undefined, { extractable: true }), ...OLD_KEY });
    expect(verdict).toMatchObject({
      result: 'undecided',
      algorithms: [{ failedAt: 'import', why: expect.stringContaining('CKA_ID 6f6c64: CKA_EXTRACTABLE') }],
    });
  });

  it('reports a named key that does not exist', async () => {
    const report = await runDoctor({ ...device({}), keys: [{ ckaId: 'abcd' }] });
    expect(report.examined?.endDetail).toContain('cannot test the key "abcd"');
  });

  it('stops if a token requires the login that the user has turned off', async () => {
    const report = await runDoctor({ ...device({}), login: 'none' });
    expect(report.examined).toMatchObject({ login: 'not-tried', loginDetail: 'the token requires a PIN' });
  });
});
