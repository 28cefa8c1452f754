// The shim: calls off the main thread, IVs that the HSM generates, and the module's own libraries.

import { execFileSync, spawnSync } from 'node:child_process';
import crypto from 'node:crypto';
import fs from 'node:fs';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { ALWAYS, FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { VendorModule } from '../../fakes/vendor-module.ts';
import {
  failure,
  MODULE,
  makeDirectory,
  makeToken,
  newId,
  readBack,
  type SoftToken,
  TestWorker,
  type WorkerOptions,
} from './soft-token.ts';

const [AES, RSA] = [1, 2];
const ids = { [AES]: newId(), [RSA]: newId() };
const AAD = Buffer.from('associated');
const TEXT = Buffer.from('plain text');
const DIGEST = crypto.hash('sha256', TEXT, 'buffer');

let token: SoftToken;
let faulty: FaultyCryptoki;
let vendor: VendorModule;
let publicKey: crypto.KeyObject;
let earlier: { iv: Buffer; sealed: Buffer; associatedData: Buffer };
let worker: TestWorker;

async function start(options: WorkerOptions): Promise<void> {
  worker = new TestWorker(token, { profile: 'generic', ...options });
  await worker.logIn();
  await worker.bind(AES, ids[AES]!, 'secret');
  await worker.bind(RSA, ids[RSA]!, 'private');
}

/** Leaves the pool without a session, so that the next request opens one. */
async function startFaulty(): Promise<void> {
  await start({ module: faulty.module, environment: faulty.environment });
  const sessions = faulty.sessions;
  faulty.fail('C_SignInit', 'CKR_DATA_INVALID');
  await failure(worker.sign(RSA, 'PS256', DIGEST));
  await faulty.shows(() => faulty.sessions < sessions);
}

beforeAll(async () => {
  token = makeToken(makeDirectory(), 'remote');
  [faulty, vendor] = [new FaultyCryptoki(MODULE), new VendorModule(MODULE)];
  worker = new TestWorker(token);
  await worker.logIn();
  const generate = (ckaId, spec, purpose) =>
    worker.administer({ op: 'generate', object: { ckaId, label: ckaId, spec, purpose } });
  await generate(ids[AES], { type: 'aes', bytes: 32 }, 'encrypt');
  const rsa = readBack(await generate(ids[RSA], { type: 'rsa', modulusBits: 2048 }, 'sign'));
  publicKey = crypto.createPublicKey({ key: rsa.publicKey, format: 'der', type: 'spki' });
  await worker.bind(AES, ids[AES]!, 'secret');
  earlier = { ...(await worker.encrypt(AES, TEXT, AAD)), associatedData: AAD };
  await worker.stop();
});
afterEach(async () => {
  worker.kill();
  await worker.exited;
  faulty.heal();
});
afterAll(() => {
  faulty.remove();
  vendor.remove();
  fs.rmSync(token.directory, { recursive: true });
});

describe('a worker with a remote module', () => {
  const REQUESTS = {
    C_OpenSession: () => worker.random(8),
    C_GenerateRandom: () => worker.encrypt(AES, TEXT, AAD),
    C_EncryptInit: () => worker.encrypt(AES, TEXT, AAD),
    C_DecryptInit: () => worker.decrypt(AES, earlier),
    C_SignInit: () => worker.sign(RSA, 'PS256', DIGEST),
  };
  const CALLS = Object.keys(REQUESTS) as (keyof typeof REQUESTS)[];

  it.each([...CALLS, 'C_CloseSession', 'C_GetTokenInfo'] as const)(
    'answers other requests while %s hangs',
    async (call) => {
      await startFaulty();
      faulty.delay(call, 3_600_000);
      const before = faulty.inFlight(call);
      if (call === 'C_CloseSession' || call === 'C_GetTokenInfo') {
        faulty.fail('C_Sign', 'CKR_FUNCTION_FAILED');
        await failure(REQUESTS.C_SignInit());
      } else void REQUESTS[call]();
      await faulty.shows(() => faulty.inFlight(call) > before);
      expect(await failure(worker.random(0))).toMatchObject({ reason: 'REQUEST_INVALID' });
    },
  );

  it('reports `performed: no` for a failure before the key is used, and `unknown` after', async () => {
    await startFaulty();
    for (const call of CALLS) {
      faulty.fail(call, 'CKR_HOST_MEMORY');
      expect(await failure(REQUESTS[call]())).toMatchObject({
        performed: 'no',
        message: expect.stringContaining(call),
      });
    }
    faulty.fail('C_Sign', 'CKR_HOST_MEMORY');
    expect(await failure(REQUESTS.C_SignInit())).toMatchObject({ performed: 'unknown' });
  });

  it.each(['CKR_ARGUMENTS_BAD', 'CKR_DEVICE_ERROR', '0x80000384'])(
    'shares its open sessions if the token refuses more with %s',
    async (code) => {
      await start({ module: faulty.module, environment: faulty.environment });
      const fired = faulty.fired('C_OpenSession');
      faulty.fail('C_OpenSession', code, ALWAYS);
      faulty.delay('C_Sign', 5);
      while (faulty.fired('C_OpenSession') === fired)
        await Promise.all(Array.from({ length: 12 }, REQUESTS.C_SignInit));
      expect(await REQUESTS.C_SignInit()).toHaveLength(256);
    },
  );

  it('creates a key although its pool holds every session that the token allows', async () => {
    faulty.sessionLimit = 3;
    await start({ module: faulty.module, environment: faulty.environment });
    faulty.delay('C_Sign', 5);
    while (faulty.sessions < 3) await Promise.all(Array.from({ length: 12 }, REQUESTS.C_SignInit));
    const object = { ckaId: newId(), label: 'full', spec: { type: 'aes', bytes: 32 }, purpose: 'encrypt' };
    expect(await worker.administer({ op: 'generate', object })).toMatchObject({ ckaId: object.ckaId });
  });

  it("treats CKR_FUNCTION_FAILED during decryption as a bad ciphertext, not a token fault, if the caller's IV is too long", async () => {
    await startFaulty();
    await worker.decrypt(AES, earlier);
    faulty.fail('C_DecryptInit', 'CKR_FUNCTION_FAILED');
    const forged = { ...earlier, iv: Buffer.alloc(13, 1) };
    expect(await failure(worker.decrypt(AES, forged))).toMatchObject({ reason: 'CIPHERTEXT_REJECTED' });
    faulty.fail('C_DecryptInit', 'CKR_FUNCTION_FAILED');
    expect(await failure(worker.decrypt(AES, earlier))).toMatchObject({ reason: 'TOKEN_UNREACHABLE' });
  });

  it('passes each request its own mechanism parameters', async () => {
    await startFaulty();
    const requests = Array.from({ length: 24 }, async (_, at) => {
      const [text, associatedData] = [crypto.randomBytes(1 + 200 * at), crypto.randomBytes(1 + at)];
      const message = await worker.encrypt(AES, text, associatedData);
      expect(await worker.decrypt(AES, { ...message, associatedData })).toEqual(text);
      expect(await failure(worker.decrypt(AES, { ...message, associatedData: AAD }))).toMatchObject({
        reason: 'CIPHERTEXT_REJECTED',
      });
      const key = { key: publicKey, padding: crypto.constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 };
      expect(crypto.verify('sha256', TEXT, key, await worker.sign(RSA, 'PS256', DIGEST))).toBe(true);
    });
    await Promise.all(requests);
    expect(await worker.stop()).toEqual({ code: 0, signal: null });
  });
});

describe('an HSM that generates the AES-GCM IV', () => {
  const OFF = { gcmIv: undefined, gcmMechanism: undefined, prefixGcmMechanism: undefined };
  const startVendor = (switches, overrides, profile = 'generic') => {
    vendor.set({ ...OFF, ...switches });
    return start({ module: vendor.module, environment: vendor.environment, overrides, profile });
  };

  it.each([
    [
      { gcmIv: 'parameter', gcmMechanism: 0x8001_e101 },
      { gcmIv: 'parameter', gcmMechanism: 0x8001_e101 },
      'generic',
    ],
    [{ gcmIv: 'prefix', gcmMechanism: 0x8000_1087 }, { prefixGcmMechanism: 0x8000_1087 }, 'generic'],
    [{ gcmIv: 'suffix', gcmIvBytes: 16 }, { gcmIv: 'suffix' }, 'generic'],
    [{ gcmIv: 'suffix', gcmIvBytes: 16 }, { gcmIv: 'suffix' }, 'softhsm2'],
  ])('encrypts with %j, and decrypts older ciphertexts', async (overrides, switches, profile) => {
    await startVendor(switches, overrides, profile);
    const [first, second] = [await worker.encrypt(AES, TEXT, AAD), await worker.encrypt(AES, TEXT, AAD)];
    expect(first.iv).toHaveLength('gcmIvBytes' in overrides ? 16 : 12);
    expect(first.iv).not.toEqual(second.iv);
    const message = { ...first, associatedData: AAD };
    expect(await worker.decrypt(AES, message)).toEqual(TEXT);
    expect(await worker.decrypt(AES, earlier)).toEqual(TEXT);
    const moved = {
      ...message,
      iv: Buffer.concat([earlier.iv, earlier.sealed.subarray(0, 1)]),
      sealed: earlier.sealed.subarray(1),
    };
    expect(await failure(worker.decrypt(AES, moved))).toMatchObject({ reason: 'CIPHERTEXT_REJECTED' });

    await worker.stop();
    await start({});
    expect(await worker.decrypt(AES, message)).toEqual(TEXT);
  });

  it("names `gcm_iv_bytes` in the error if the HSM's IV length differs from the configured one", async () => {
    await startVendor(
      { prefixGcmMechanism: 0x8000_1087 },
      { gcmIv: 'prefix', gcmIvBytes: 16, gcmMechanism: 0x8000_1087 },
    );
    expect((await failure(worker.encrypt(AES, TEXT, AAD))).message).toContain('`gcm_iv_bytes`');
  });
});

it("a PKCS#11 module uses its own OpenSSL symbols instead of Node's, unless the HSM profile sets `deepBind: false`", () => {
  const module = path.join(token.directory, 'probe.so');
  const source = fileURLToPath(new URL('../../fakes/modules/binding-probe.cpp', import.meta.url));
  execFileSync('g++', ['-shared', '-fPIC', '-O1', '-o', module, source]);
  const shim = new URL('../../../hsm-adapters/pkcs11/cryptoki/shim.ts', import.meta.url);
  const load = (profile: string) => {
    const script = `(await import('${shim}')).loadModule('${module}', ${profile})`;
    return spawnSync(process.execPath, ['--input-type=module', '-e', script], {
      env: { ONLY: 'this' },
      encoding: 'utf8',
    });
  };
  expect(load('{}')).toMatchObject({
    status: 0,
    stdout: 'its own OpenSSL|ONLY=this|A\n',
    stderr: 'loaded\n',
  });
  expect(load('{ deepBind: false }').stdout).toContain(`OpenSSL ${process.versions.openssl}`);
});
