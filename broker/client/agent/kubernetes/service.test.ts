import { generateKeyPairSync, hash, type KeyObject } from 'node:crypto';
import { EventEmitter, on } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { calculateJwkThumbprint } from 'jose';
import protobuf from 'protobufjs';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { serveHere } from '../../../../test/fakes/agent/agent.ts';
import { socketClient } from '../../../../test/fakes/agent/agent-grpc.ts';
import { LastmileError } from '../../client.ts';
import { KUBERNETES } from './service.ts';

const KMS = '/v2.KeyManagementService';
const SIGNER = '/v1.ExternalJWTSigner';
const EXPIRED = new LastmileError('SVID_EXPIRED', 'expired', { code: 'UNAUTHENTICATED', performed: 'no' });
const UNREACHABLE = new LastmileError('BROKER_UNREACHABLE', 'refused', { performed: 'no' });
const JWK = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({ format: 'jwk' });

/** Encodes strings as the fields 1, 2, … */
function fields(...values: string[]): Uint8Array {
  const writer = protobuf.Writer.create();
  for (const [at, value] of values.entries()) writer.uint32(8 * at + 10).string(value);
  return writer.finish();
}

const version = (number: number, state: string, algorithm = 'ES256') => ({
  version: number,
  state,
  algorithms: [algorithm],
  kids: [`kid-${number}`],
  jwks: ['compromised', 'suspended'].includes(state) ? [] : [{ ...JWK, kid: `kid-${number}` }],
});

async function start(methods: object = {}, args: string[] = []) {
  const updates = new EventEmitter();
  async function* watchKeys({ keys, signal }) {
    if (keys[0] === 'k') yield { keys: [{ key: 'k', versions: [version(3, 'active')] }] };
    for await (const [versions] of on(updates, 'versions', { signal }))
      yield { keys: versions ? [{ versions }] : [] };
  }
  const agent = await serveHere(KUBERNETES, { watchKeys, ...methods } as never, [
    '--kms-key',
    'k',
    '--jwt-key',
    'j',
    ...args,
  ]);
  const client = socketClient(agent.socket);
  onTestFinished(() => {
    client[Symbol.dispose]();
    agent.stop();
  });
  const call = async (path: string, request = fields(), deadlineMs = 60_000) =>
    (await client.call(path, request, { deadlineMs })).toString('latin1');
  const kids = async () => (await call(`${SIGNER}/FetchKeys`)).match(/kid-\d|no-trusted-version/g);
  return {
    log: agent.log,
    call,
    kids,
    updates,
    publish: (versions?: object[]) => updates.emit('versions', versions),
  };
}

test.each([
  [[], 'give --kms-key, --jwt-key or both'],
  [['--kms-key', 'k', '--jwt-verify-key', 'sa.pub'], 'needs --jwt-key'],
  [['--jwt-key', 'j', '--jwt-verify-key', 'missing.pub'], 'ENOENT'],
  [['--jwt-key', 'j', '--jwt-max-lifetime', '9m'], '10m or more'],
  [['--jwt-key', 'j', '--jwt-refresh', '0'], '1s or more'],
])('the Kubernetes agent refuses to start with the invalid flags %j', async (args, message) => {
  await expect(serveHere(KUBERNETES, {}, args)).rejects.toThrow(message);
});

describe('KMS', () => {
  test('Encrypt sets KMS-specific associated data, returns the key version in key_id, and sends the request UID for auditing', async () => {
    const encrypt = vi.fn(async () => ({ ciphertext: Buffer.from('wrapped'), version: 3 }));
    const { call } = await start({ encrypt });
    expect(await call(`${KMS}/Encrypt`, fields('seed', 'uid-1'))).toBe(fields('wrapped', 'k@3').toString());
    expect(encrypt).toHaveBeenCalledWith(
      { key: 'k', plaintext: Buffer.from('seed'), associatedData: 'kubernetes-kms-v2' },
      expect.objectContaining({ context: { tool: 'kube-apiserver', artefact: 'uid-1' } }),
    );
  });

  test.each(['', 'k', 'k@', 'k@x', 'other@1'])(
    'Decrypt rejects the key_id `%s`, which is not a version of the configured key',
    async (keyId) => {
      const { call, log } = await start({ decrypt: async () => ({ plaintext: Buffer.from('seed') }) });
      await expect(call(`${KMS}/Decrypt`, fields('c', 'uid', keyId))).rejects.toMatchObject({
        code: 'INVALID_ARGUMENT',
      });
      expect(log).toEqual([expect.stringContaining('is not a version of k')]);
    },
  );

  test.each([EXPIRED, UNREACHABLE])(
    'reports the error $reason from both Decrypt and the Status health check',
    async (error) => {
      const fail = () => Promise.reject(error);
      const { call, log } = await start({ listKeys: fail, decrypt: fail });
      await expect(call(`${KMS}/Decrypt`, fields('c', 'uid', 'k@1'))).rejects.toMatchObject({
        code: error.code,
      });
      expect(await call(`${KMS}/Status`)).toContain(error.reason);
      expect(log).toEqual([expect.stringContaining(error.reason), expect.stringContaining(error.reason)]);
    },
  );

  test('Status reports unhealthy if the policy lets the workload encrypt but not decrypt', async () => {
    const { call } = await start({
      listKeys: async () => [{ key: 'k', activeVersion: 1, operations: ['encrypt'] }],
    });
    expect(await call(`${KMS}/Status`)).toContain('no rule lets this workload');
  });
});

describe('the service account token signer', () => {
  test('FetchKeys lists upcoming, active and earlier key versions, except compromised and suspended ones and unsupported algorithms', async () => {
    const { kids, publish } = await start();
    const states = ['compromised', 'deactivated', 'suspended', 'active', 'pre-activation'];
    publish([...states.map((state, at) => version(at + 1, state)), version(6, 'pre-activation', 'Ed25519')]);
    expect(await kids()).toEqual(['kid-2', 'kid-4', 'kid-5']);
  });

  test('publishes a placeholder public key and stops signing when the only key version is compromised', async () => {
    const { kids, publish, call } = await start();
    publish([version(1, 'compromised')]);
    expect(await kids()).toEqual(['no-trusted-version']);
    await expect(call(`${SIGNER}/Sign`, fields('e30'))).rejects.toMatchObject({ reason: 'KEY_UNUSABLE' });
  });

  test("withholds a signature from a new key version until FetchKeys can return that version's public key", async () => {
    const signJwt = vi.fn(async () => ({ jwt: 'header.e30.signature', version: 2 }));
    const { publish, call } = await start({ signJwt });
    publish([version(1, 'active')]);
    await expect(call(`${SIGNER}/Sign`, fields('e30'), 300)).rejects.toMatchObject({
      code: 'DEADLINE_EXCEEDED',
    });
    signJwt.mockClear();
    const signing = call(`${SIGNER}/Sign`, fields('e30'));
    await expect.poll(() => signJwt.mock.calls.length).toBeGreaterThan(0);
    publish([version(1, 'active'), version(2, 'active')]);
    expect(await signing).toBe(fields('header', 'signature').toString());
  });

  test.each([
    ['no claims', fields()],
    ['padded claims', fields('e30=')],
    ['claims that would encode differently', fields('e31')],
    ['a truncated message', fields('e30gICAg').subarray(0, 6)],
  ])('rejects a Sign request with %s', async (_name, request) => {
    const { call, log, publish } = await start({ signJwt: async () => ({ jwt: 'a.b.c', version: 1 }) });
    publish([version(1, 'active')]);
    await expect(call(`${SIGNER}/Sign`, request)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
    expect(log).toEqual([expect.stringContaining('REQUEST_INVALID')]);
  });

  test('FetchKeys fails with a hint if the --jwt-key is unknown or the policy denies it', async () => {
    const { kids, publish } = await start();
    publish();
    await expect(kids()).rejects.toThrow('check --jwt-key and the policy');
  });

  test('FetchKeys fails until a key watch succeeds, then serves the cached public keys if the watch fails again', async () => {
    const { kids, publish, updates, log } = await start();
    updates.emit('error', UNREACHABLE);
    await expect(kids()).rejects.toMatchObject({ code: 'UNAVAILABLE' });
    await expect.poll(() => publish([version(1, 'active')])).toBe(true);
    expect(await kids()).toEqual(['kid-1']);
    updates.emit('error', EXPIRED);
    expect(await kids()).toEqual(['kid-1']);
    expect(log.at(-1)).toContain('cannot watch j: SVID_EXPIRED');
  });
});

describe('a cluster migrated from service account key files', () => {
  const rsa = generateKeyPairSync('rsa', { modulusLength: 2048 }).publicKey;
  const ec = generateKeyPairSync('ec', { namedCurve: 'P-384' });
  const pem = (key: KeyObject) => key.export({ type: 'spki', format: 'pem' }) as string;
  const idOf = (key: KeyObject) => hash('sha256', key.export({ type: 'spki', format: 'der' }), 'base64url');
  const imported = {
    ...version(1, 'active', 'RS256'),
    jwks: [{ ...rsa.export({ format: 'jwk' }), kid: 'kid-1' }],
  };

  function verifyKey(content: string): string[] {
    const directory = mkdtempSync(join(tmpdir(), 'lastmile-sa-'));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    writeFileSync(join(directory, 'sa.pub'), content);
    return ['--jwt-verify-key', join(directory, 'sa.pub')];
  }

  test('FetchKeys lists an imported key under both its JWK thumbprint and its SPKI hash', async () => {
    const { call, publish } = await start();
    publish([imported]);
    const listed = await call(`${SIGNER}/FetchKeys`);
    for (const id of ['kid-1', idOf(rsa)]) expect(listed).toContain(id);
  });

  test.each([
    ['RSA', rsa, ec.publicKey],
    ['EC', ec.publicKey, rsa],
  ])(
    'publishes every key in the --jwt-verify-key file, except an %s key that the broker marks compromised',
    async (_name, stolen, other) => {
      const file = pem(rsa) + ec.privateKey.export({ type: 'sec1', format: 'pem' });
      const { call, publish } = await start({}, verifyKey(file));
      publish([{ ...version(1, 'compromised'), kids: [await calculateJwkThumbprint(stolen)] }]);
      const listed = await call(`${SIGNER}/FetchKeys`);
      expect(listed).toContain(idOf(other));
      expect(listed).not.toContain(idOf(stolen));
    },
  );

  test.each([
    ['no key', 'text', 'has no PEM key'],
    ['a truncated key', pem(rsa) + pem(rsa).slice(0, 200), 'line 10 is not'],
    ['an Ed25519 key', pem(generateKeyPairSync('ed25519').publicKey), 'line 1 is not'],
  ])('refuses to start if the --jwt-verify-key file contains %s', async (_name, content, message) => {
    await expect(start({}, verifyKey(content))).rejects.toThrow(message);
  });
});
