import { createHash, type KeyObject, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Duplex } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { serveHere } from '../../../../test/fakes/agent/agent.ts';
import {
  ay,
  connectRpc,
  ecKey,
  frame,
  HANDSHAKE,
  mechanism,
  message,
  standInBroker,
  template,
  u32,
  u64,
} from '../../../../test/fakes/agent/p11-kit.ts';
import { createTestPki } from '../../../../test/fakes/pki.ts';
import { LastmileError } from '../../client.ts';
import { serveFrames } from './frames.ts';
import { PKCS11 } from './service.ts';

const [CERTIFICATE, PUBLIC, PRIVATE] = [1, 2, 3];
const [LABEL, VALUE, ISSUER, SUBJECT, ID, EC_PARAMS, EC_POINT] = [3, 0x11, 0x81, 0x101, 0x102, 0x180, 0x181];
const [ECDSA, RSA_PKCS, SHA256_RSA] = [mechanism(0x1041), mechanism(1), mechanism(0x40)];
const pss = (hash: number, mgf: number, salt: number, type = 0xd) =>
  mechanism(type, Buffer.concat([hash, mgf, salt].map(u64)));
const sha256 = (data: string | Buffer) => createHash('sha256').update(data).digest();
const DIGEST = sha256('release');
const DIGEST_INFO = Buffer.concat([Buffer.from('3031300d060960864801650304020105000420', 'hex'), DIGEST]);
const ROOM = u32(512);

afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});

async function start(broker = standInBroker(), args: string[] = []) {
  const agent = await serveHere(PKCS11, broker.client, args);
  onTestFinished(agent.stop);
  const rpc = await connectRpc(agent.socket);
  await rpc.ok('Initialize', ...HANDSHAKE);
  const session = await rpc.open();
  const keyOf = async (label: string, objectClass = PRIVATE) =>
    (await rpc.find(session, objectClass, label))[0]!;
  /** Returns the first error of C_SignInit and C_Sign. */
  const sign = async (key: string | number, how = ECDSA, data: Buffer = DIGEST) => {
    const started = await rpc.result(
      'SignInit',
      session,
      how,
      typeof key === 'string' ? await keyOf(key) : key,
    );
    return started === 'OK' ? rpc.result('Sign', session, ay(data), ROOM) : started;
  };
  const labels = async (objectClass: number) => {
    const found = await rpc.find(session, objectClass);
    return Promise.all(found.map(async (handle) => String(await rpc.attribute(session, handle, LABEL))));
  };
  return { agent, broker, rpc, session, keyOf, sign, labels, log: () => agent.log.join('\n') };
}

function expireListing() {
  const now = performance.now() + 10_000;
  vi.spyOn(performance, 'now').mockReturnValue(now);
}

describe('objects', () => {
  test('shows only keys that p11-kit can use, and private keys only to a workload that may sign', async () => {
    const { broker, labels, log } = await start();
    Object.assign(broker.keys, {
      theirs: { algorithms: ['ES256'], versions: [ecKey()], operations: ['verify'] },
      typed: { algorithms: ['ES256'], versions: [ecKey()], operations: ['sign-jwt'] },
      data: { algorithms: ['A256GCM'], versions: [], operations: ['encrypt'] },
      edwards: { algorithms: ['Ed25519'], versions: [] },
      refused: { algorithms: ['ES256'], versions: [] },
      split: { algorithms: ['ES256'], versions: [ecKey()], otherJwks: [{}] },
    });
    expect(await labels(PRIVATE)).toEqual(['ec', 'rsa', 'ec@1', 'rsa@1']);
    expect(await labels(PUBLIC)).toEqual(['ec', 'rsa', 'theirs', 'ec@1', 'rsa@1', 'theirs@1']);
    expect(log()).toMatch(/edwards is not shown[\s\S]*split is not shown/);
    expect(broker.listKeys).toHaveBeenCalledTimes(1);
  });

  test.each([
    [PRIVATE, 1, 2],
    [PRIVATE, 0, 2],
    [PUBLIC, 1, 0],
  ])('a search for class %i with CKA_PRIVATE %i finds %i keys', async (objectClass, value, count) => {
    const { rpc, session } = await start();
    const flag = [u32(2), Buffer.of(1), u32(1), Buffer.of(value)];
    await rpc.ok('FindObjectsInit', session, u32(2), template(objectClass).subarray(4), ...flag);
    expect((await rpc.ok('FindObjects', session, u32(100))).readUInt32BE(1)).toBe(count);
  });

  test('reports CKA_DESTROYABLE as a byte array, and an unavailable CKA_KEY_GEN_MECHANISM', async () => {
    const { rpc, session, keyOf } = await start();
    const key = await keyOf('ec');
    expect(await rpc.attribute(session, key, 0x172)).toEqual(Buffer.of(0));
    const reply = await rpc.ok('GetAttributeValue', session, key, ...[1, 0x166, 8].map(u32));
    expect(reply.subarray(13, -8)).toEqual(Buffer.alloc(8, 0xff));
  });

  test('encodes the CKA_EC_POINT of a P-521 key with a long-form DER length', async () => {
    const { broker, rpc, session, keyOf } = await start();
    broker.keys['ec'] = { algorithms: ['ES512'], versions: [ecKey('P-521')] };
    const key = await keyOf('ec', PUBLIC);
    const point = broker.keys['ec'].versions[0]!.export({ type: 'spki', format: 'der' }).subarray(-133);
    expect(await rpc.attribute(session, key, EC_POINT)).toEqual(Buffer.from([4, 0x81, 133, ...point]));
    expect((await rpc.attribute(session, key, EC_PARAMS)).toString('hex')).toBe('06052b81040023');
  });

  test.each([
    ['sensitive', 'ec', VALUE, 64, 0x11],
    ['sensitive in an RSA key', 'rsa', 0x123, 512, 0x11],
    ['unknown', 'ec', 0x9999, 64, 0x12],
    ['larger than its buffer', 'ec', ID, 1, 0x150],
  ])(
    'C_GetAttributeValue still returns the other attributes if one is %s',
    async (_, label, type, room, result) => {
      const { rpc, session, keyOf } = await start();
      const values = await rpc.ok(
        'GetAttributeValue',
        session,
        await keyOf(label),
        ...[2, type, room, 0, 8].map(u32),
      );
      expect(values).toEqual(
        Buffer.concat([
          u32(2),
          u32(type),
          Buffer.of(0),
          u32(0),
          Buffer.of(1),
          u32(8),
          u64(PRIVATE),
          u64(result),
        ]),
      );
    },
  );

  test("keeps a key's object handle valid if the key temporarily disappears from the broker's list", async () => {
    const { broker, keyOf, sign, labels } = await start();
    const key = await keyOf('ec');
    const { ec } = broker.keys;
    delete broker.keys['ec'];
    expireListing();
    expect(await labels(PRIVATE)).toEqual(['rsa', 'ec@1', 'rsa@1']);
    broker.keys['ec'] = ec!;
    expect(await sign(key)).toBe('OK');
    expireListing();
    expect(await keyOf('ec')).toBe(key);
  });

  test('gives each key version its own CKA_LABEL and CKA_ID, and still finds it after a rollback and during a broker outage', async () => {
    const { broker, rpc, session, keyOf, sign } = await start();
    const key = broker.keys['ec']!;
    key.active = key.versions.push(ecKey());
    for (const label of ['ec', 'ec@1', 'ec@2']) {
      expect(await rpc.find(session, PRIVATE, label)).toHaveLength(1);
      expect(await rpc.attribute(session, await keyOf(label), ID)).toEqual(sha256(label).subarray(0, 20));
      await sign(label);
    }
    key.active = 1;
    expireListing();
    await sign('ec');
    broker.listKeys.mockRejectedValue(
      new LastmileError('BROKER_UNREACHABLE', 'down', { code: 'UNAVAILABLE', performed: 'no' }),
    );
    expireListing();
    await sign('ec@2');
    expect(broker.sign.mock.calls.map(([input]) => input)).toMatchObject(
      [2, 1, 2, 1, 2].map((version) => ({ version })),
    );
  });

  test('C_Login accepts any user PIN or none, but rejects the security officer role', async () => {
    const { rpc, session } = await start();
    const state = async () => (await rpc.ok('GetSessionInfo', session)).readUInt32BE(12);
    for (const pin of [ay('1234'), Buffer.alloc(5)]) {
      await rpc.ok('Login', session, 1, pin);
      expect(await state()).toBe(1);
      await rpc.ok('Logout', session);
      expect(await state()).toBe(0);
    }
    expect(await rpc.result('Login', session, 0, ay('1234'))).toBe('USER_TYPE_INVALID');
  });
});

describe('operations', () => {
  test.each([
    ['CKM_ECDSA', 'ec', ECDSA, DIGEST, 'ES256', DIGEST],
    ['CKM_ECDSA with a longer digest', 'ec', ECDSA, Buffer.alloc(48, 1), 'ES256', Buffer.alloc(48, 1)],
    ['CKM_ECDSA_SHA256 without a parameter', 'ec', u32(0x1044), Buffer.from('release'), 'ES256', DIGEST],
    ['CKM_RSA_PKCS', 'rsa', RSA_PKCS, DIGEST_INFO, 'RS256', DIGEST],
    ['CKM_SHA256_RSA_PKCS', 'rsa', SHA256_RSA, Buffer.from('release'), 'RS256', DIGEST],
    ['CKM_RSA_PKCS_PSS', 'rsa', pss(0x250, 2, 32), DIGEST, 'PS256', DIGEST],
    ['CKM_SHA256_RSA_PKCS_PSS', 'rsa', pss(0x250, 2, 32, 0x43), Buffer.from('release'), 'PS256', DIGEST],
  ])(
    'signing with %s sends the broker the expected digest, algorithm and explicit key version',
    async (_, key, how, data, algorithm, digest) => {
      const { broker, sign } = await start();
      expect(await sign(key, how, data)).toBe('OK');
      expect(broker.sign.mock.calls.map(([input]) => input)).toEqual([
        { key, version: 1, algorithm, digest },
      ]);
    },
  );

  test.each([
    ['a SHA-1 digest', 'ec', ECDSA, Buffer.alloc(20), 'DATA_LEN_RANGE', 'not a digest'],
    ['an unhashed message', 'ec', ECDSA, Buffer.alloc(84), 'DATA_LEN_RANGE', 'hash the data first'],
    ['a digest without DigestInfo', 'rsa', RSA_PKCS, DIGEST, 'DATA_INVALID', 'DigestInfo'],
    [
      'the DigestInfo of another hash',
      'rsa',
      RSA_PKCS,
      Buffer.from(DIGEST_INFO).fill(8, 14, 15),
      'DATA_INVALID',
      'DigestInfo',
    ],
    ['CKM_SHA1_RSA_PKCS', 'rsa', mechanism(6), DIGEST, 'MECHANISM_INVALID', '0x6 is not supported'],
    [
      'a hash that the key lacks',
      'rsa',
      mechanism(0x41),
      DIGEST,
      'MECHANISM_INVALID',
      'does not allow RS384',
    ],
    ['a digest mechanism', 'rsa', mechanism(0x250), DIGEST, 'MECHANISM_INVALID', 'cannot sign'],
    ['RSA with an EC key', 'ec', SHA256_RSA, DIGEST, 'KEY_TYPE_INCONSISTENT', 'not an RSA key'],
    [
      'the longest PSS salt',
      'rsa',
      pss(0x250, 2, 222),
      DIGEST,
      'MECHANISM_PARAM_INVALID',
      'rsa_pss_saltlen:digest',
    ],
    ['another MGF1 hash', 'rsa', pss(0x250, 3, 32), DIGEST, 'MECHANISM_PARAM_INVALID', 'same hash'],
    [
      'PSS parameters of another hash',
      'rsa',
      pss(0x260, 3, 48, 0x43),
      DIGEST,
      'MECHANISM_PARAM_INVALID',
      'same hash',
    ],
    ['PSS without parameters', 'rsa', mechanism(0xd), DIGEST, 'MECHANISM_PARAM_INVALID', 'needs CK_RSA'],
    [
      'a PSS digest of another length',
      'rsa',
      pss(0x250, 2, 32),
      Buffer.alloc(48),
      'DATA_LEN_RANGE',
      'not a digest',
    ],
  ])('refuses to sign with %s, and leaves the session usable', async (_, key, how, data, result, reason) => {
    const { broker, sign, log } = await start();
    expect(await sign(key, how, data)).toBe(result);
    expect(log()).toContain(reason);
    expect(broker.sign).not.toHaveBeenCalled();
    expect(await sign('ec')).toBe('OK');
  });

  test('C_Sign returns the signature length for a size query without calling the broker or consuming the data', async () => {
    const { broker, rpc, session, keyOf } = await start();
    await rpc.ok('SignInit', session, SHA256_RSA, await keyOf('rsa'));
    for (const room of [0, 255, 0xffffffff])
      expect(await rpc.ok('Sign', session, ay('release'), u32(room))).toEqual(Buffer.of(0, 0, 0, 1, 0));
    expect(broker.sign).not.toHaveBeenCalled();
    expect(await rpc.ok('Sign', session, ay('release'), u32(256))).toEqual(ay(Buffer.alloc(256, 7)));
    expect(broker.sign.mock.calls[0]![0]).toMatchObject({ digest: DIGEST });
  });

  test("hashes a multi-part message locally, so it can exceed the broker's size limit", async () => {
    const { broker, rpc, session, keyOf } = await start();
    const part = Buffer.alloc(1 << 20, 'x');
    await rpc.ok('SignInit', session, SHA256_RSA, await keyOf('rsa'));
    await rpc.ok('DigestInit', session, mechanism(0x250));
    for (const call of ['SignUpdate', 'DigestUpdate', 'SignUpdate', 'DigestUpdate'] as const)
      await rpc.ok(call, session, ay(part));
    await rpc.ok('SignFinal', session, ROOM);
    const digest = sha256(Buffer.concat([part, part]));
    expect(broker.sign.mock.calls[0]![0]).toMatchObject({ digest });
    expect(await rpc.ok('DigestFinal', session, ROOM)).toEqual(ay(digest));
  });

  test('verifies signatures with both single-part C_Verify and multi-part C_VerifyFinal', async () => {
    const { rpc, session, keyOf, sign } = await start();
    const key = await keyOf('ec', PUBLIC);
    for (const [signature, result] of [
      [Buffer.alloc(64, 7), 'OK'],
      [Buffer.alloc(64), 'SIGNATURE_INVALID'],
      // The fake leaves versions untried for this one.
      [Buffer.alloc(64, 8), 'DEVICE_ERROR'],
      [Buffer.alloc(63, 7), 'SIGNATURE_LEN_RANGE'],
    ] as const) {
      await rpc.ok('VerifyInit', session, ECDSA, key);
      expect(await rpc.result('Verify', session, ay(DIGEST), ay(signature))).toBe(result);
      await rpc.ok('VerifyInit', session, mechanism(0x1044), key);
      await rpc.ok('VerifyUpdate', session, ay('release'));
      expect(await rpc.result('VerifyFinal', session, ay(signature))).toBe(result);
    }
    expect(await sign(key)).toBe('KEY_FUNCTION_NOT_PERMITTED');
  });

  test('C_GenerateRandom fetches from the broker in 1 KiB chunks, and rejects requests over 64 KiB', async () => {
    const { broker, rpc, session } = await start();
    expect(await rpc.ok('GenerateRandom', session, u32(1500))).toEqual(ay(Buffer.alloc(1500, 9)));
    expect(await rpc.result('GenerateRandom', session, u32(65_537))).toBe('ARGUMENTS_BAD');
    expect(broker.generateRandom.mock.calls.map(([length]) => length)).toEqual([1024, 476]);
  });

  test.each([
    ['POLICY_DENIED', 'PERMISSION_DENIED', 'FUNCTION_REJECTED'],
    ['APPROVAL_REQUIRED', 'FAILED_PRECONDITION', 'FUNCTION_REJECTED'],
    ['RATE_LIMITED', 'RESOURCE_EXHAUSTED', 'FUNCTION_REJECTED'],
    ['KEY_UNUSABLE', 'FAILED_PRECONDITION', 'KEY_FUNCTION_NOT_PERMITTED'],
    ['REQUEST_INVALID', 'INVALID_ARGUMENT', 'DATA_INVALID'],
    ['SVID_EXPIRED', 'UNAUTHENTICATED', 'DEVICE_ERROR'],
    ['BROKER_UNREACHABLE', 'UNAVAILABLE', 'DEVICE_ERROR'],
  ] as const)(
    'maps the broker error %s to a PKCS#11 error, logs it, and serves the next call',
    async (reason, code, result) => {
      const { broker, rpc, session, sign, log } = await start();
      const error = new LastmileError(reason, 'why', { code, performed: 'no' });
      broker.listKeys.mockRejectedValueOnce(error);
      broker.sign.mockRejectedValueOnce(error);
      expect(await rpc.result('FindObjectsInit', session, template(PRIVATE))).toBe(result);
      expect([await sign('ec'), await sign('ec')]).toEqual([result, 'OK']);
      expect(log()).toContain(`sign with ec: ${reason}: why`);
    },
  );

  test.each(['session', 'connection'])(
    'serves other sessions while a C_Sign waits for the broker, and cancels that call when its %s closes',
    async (closed) => {
      const { broker, rpc, keyOf, sign } = await start();
      const [waiting, key] = [await rpc.open(), await keyOf('ec')];
      let aborted: Promise<unknown> | undefined;
      broker.sign.mockImplementationOnce((_, { signal }) => {
        aborted = once(signal, 'abort');
        return new Promise(() => undefined);
      });
      await rpc.ok('SignInit', waiting, ECDSA, key);
      void rpc.result('Sign', waiting, ay(DIGEST), ROOM);
      expect(await sign(key)).toBe('OK');
      expect(await rpc.result('SignInit', waiting, ECDSA, key)).toBe('OPERATION_ACTIVE');
      if (closed === 'session') await rpc.ok('CloseSession', waiting);
      else rpc.socket.destroy();
      expect(await aborted).toHaveLength(1);
    },
  );
});

describe('bad input', () => {
  test.each([
    ['an empty message', Buffer.alloc(0), 'ARGUMENTS_BAD'],
    ['a truncated message', message('OpenSession', 0), 'ARGUMENTS_BAD'],
    ['trailing bytes', message('FindObjectsFinal', 1, 1), 'ARGUMENTS_BAD'],
    ['a wrong RPC type signature', message('GetSlotInfo', 0).fill('y', 8, 9), 'ARGUMENTS_BAD'],
    ['an unknown call', u32(9999), 'FUNCTION_NOT_SUPPORTED'],
    ['decryption', message('DecryptInit', 1, RSA_PKCS, 1), 'FUNCTION_NOT_SUPPORTED'],
    ['C_DestroyObject', message('DestroyObject', 1, 1), 'TOKEN_WRITE_PROTECTED'],
    ['C_SeedRandom', message('SeedRandom', 1, ay('x')), 'RANDOM_SEED_NOT_SUPPORTED'],
    ['a second C_Initialize', message('Initialize', ...HANDSHAKE), 'CRYPTOKI_ALREADY_INITIALIZED'],
    ['a wrong handshake', message('Initialize', ay('hello')), 'GENERAL_ERROR'],
    ['an unknown slot', message('GetTokenInfo', 1), 'SLOT_ID_INVALID'],
    ['an unknown session', message('SignFinal', 2, ROOM), 'SESSION_HANDLE_INVALID'],
    ['C_Sign before C_SignInit', message('Sign', 1, ay(DIGEST), ROOM), 'OPERATION_NOT_INITIALIZED'],
    ['C_FindObjects before C_FindObjectsInit', message('FindObjects', 1, ROOM), 'OPERATION_NOT_INITIALIZED'],
    ['a huge attribute count', message('FindObjectsInit', 1, u32(0xfffffff0)), 'ARGUMENTS_BAD'],
    [
      'a huge template',
      message('FindObjectsInit', 1, template(PRIVATE, 'x'.repeat(20_000))),
      'ARGUMENTS_BAD',
    ],
    [
      'a nested template',
      message('FindObjectsInit', 1, u32(1), u32(0x40000211), Buffer.of(1), u32(0), u32(0)),
      'ATTRIBUTE_TYPE_INVALID',
    ],
  ])('rejects and logs %s, and keeps serving', async (_, body, result) => {
    const { rpc, sign, log } = await start();
    expect((await rpc.send(body)).result).toBe(result);
    expect(log()).toContain(`CKR_${result}: `);
    expect(await sign('ec')).toBe('OK');
  });

  test('aborts a multi-part signature after oversized C_SignUpdate input, so that C_SignFinal cannot sign a partial message', async () => {
    const { broker, rpc, session, keyOf, sign } = await start();
    await rpc.ok('SignInit', session, SHA256_RSA, await keyOf('rsa'));
    expect(await rpc.result('SignUpdate', session, ay(Buffer.alloc(2 << 20)))).toBe('DATA_LEN_RANGE');
    expect(await rpc.result('SignFinal', session, ROOM)).toBe('OPERATION_NOT_INITIALIZED');
    expect(broker.sign).not.toHaveBeenCalled();
    expect(await sign('ec')).toBe('OK');
  });

  test('refuses a second C_SignInit until the operation is cancelled', async () => {
    const { rpc, session, keyOf, sign } = await start();
    await rpc.ok('SignInit', session, ECDSA, await keyOf('ec'));
    expect(await sign('ec')).toBe('OPERATION_ACTIVE');
    await rpc.ok('SignInit', session, u32(0xffffffff), 0);
    expect(await sign('ec')).toBe('OK');
  });

  test('keeps sessions private to a connection, which must initialize first', async () => {
    const { agent, session, sign, log } = await start();
    const other = await connectRpc(agent.socket);
    expect(other.version).toBe(0);
    expect(await other.result('OpenSession', 0, 4)).toBe('CRYPTOKI_NOT_INITIALIZED');
    await other.ok('Initialize', ...HANDSHAKE);
    expect(await other.result('CloseSession', session)).toBe('SESSION_HANDLE_INVALID');
    other.socket.end(frame(99, message('GetInfo')).subarray(0, -1));
    await once(other.socket, 'close');
    expect(log()).toContain('in the middle of a frame');
    expect(await sign('ec')).toBe('OK');
  });

  test('limits sessions, and does not reuse their handles', async () => {
    const { rpc, session } = await start();
    await Promise.all(Array.from({ length: 1023 }, rpc.open));
    expect(await rpc.result('OpenSession', 0, 4)).toBe('SESSION_COUNT');
    await rpc.ok('CloseSession', session);
    expect(await rpc.open()).toBe(1025);
    expect(await rpc.result('GetSessionInfo', session)).toBe('SESSION_HANDLE_INVALID');
  });

  test('closes a connection that stalls inside a frame, but not an idle one', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    const warn = vi.fn();
    const sockets = [Buffer.of(0), Buffer.of(0, 0, 0)].map((input) => {
      const socket = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() });
      serveFrames(socket, () => [], warn);
      socket.push(input);
      return socket;
    });
    await nextTurn();
    vi.advanceTimersByTime(30_000);
    expect(sockets.map(({ destroyed }) => destroyed)).toEqual([false, true]);
    expect(warn).toHaveBeenCalledTimes(1);
  });

  test('stops reading while the client does not read its replies', async () => {
    const held: (() => void)[] = [];
    const socket = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => held.push(done) });
    const answer = vi.fn(() => [Buffer.alloc(20_000)]);
    serveFrames(socket, answer, vi.fn());
    socket.push(Buffer.concat([Buffer.of(0), ...Array.from({ length: 50 }, () => frame(16, u32(3)))]));
    await nextTurn();
    expect(answer.mock.calls.length).toBeLessThan(6);
    for (let done = held.shift(); done; done = held.shift()) {
      done();
      await nextTurn();
    }
    expect(answer).toHaveBeenCalledTimes(50);
  });
});

describe('certificates', () => {
  async function withFolder() {
    const folder = mkdtempSync(join(tmpdir(), 'lastmile-certificates-'));
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
    const root = await createTestPki({ trustDomain: 'example.org', subject: 'CN=root' });
    const issuer = await root.intermediate({ subject: 'CN=issuer' });
    const certify = async (file: string, key: KeyObject, dates = {}) => {
      const publicKey = new Uint8Array(key.export({ type: 'spki', format: 'der' }));
      const { certificatePem, chain } = await issuer.issue({
        publicKey,
        subject: 'CN=leaf',
        spiffeId: 'spiffe://example.org/a',
        ...dates,
      });
      writeFileSync(join(folder, file), certificatePem);
      return chain[0]!;
    };
    const started = await start(standInBroker(), ['--certificates', folder]);
    return { ...started, folder, root, certify, key: started.broker.keys['ec']! };
  }

  test('shows the valid certificate of a key with its chain, and skips other files', async () => {
    const { rpc, session, folder, root, certify, key, keyOf, labels, log } = await withFolder();
    const leaf = await certify('b.pem', key.versions[0]!);
    await certify('a.pem', key.versions[0]!, { notBefore: new Date(Date.now() + 600_000) });
    await certify('other.pem', ecKey());
    const impostor = await createTestPki({ trustDomain: 'example.org', subject: 'CN=root' });
    writeFileSync(join(folder, 'impostor.pem'), impostor.rootPem);
    writeFileSync(join(folder, 'root.der'), new X509Certificate(root.rootPem).raw);
    writeFileSync(join(folder, 'cut.pem'), root.rootPem.slice(0, 200));
    writeFileSync(join(folder, 'text.crt'), 'hello');
    expect(await labels(CERTIFICATE)).toEqual(['ec', 'CN=issuer', 'CN=root']);
    const [own = 0, issuer = 0, top = 0] = await rpc.find(session, CERTIFICATE);
    const read = (object: number, type: number) => rpc.attribute(session, object, type);
    expect(await read(own, VALUE)).toEqual(leaf);
    expect(await read(top, VALUE)).toEqual(new X509Certificate(root.rootPem).raw);
    expect(await read(own, ID)).toEqual(await read(await keyOf('ec'), ID));
    expect(await read(own, ISSUER)).toEqual(await read(issuer, SUBJECT));
    expect(String(await read(own, SUBJECT))).toContain('leaf');
    expect(log()).toMatch(/cut.pem: its last PEM block is incomplete[\s\S]*text.crt: it has no certificate/);
  });

  test("delays a key rotation by not fetching the next public key until the agent's certificate folder has a certificate for it", async () => {
    const { broker, certify, key, keyOf, log } = await withFolder();
    const acknowledged = () =>
      broker.getPublicKey.mock.calls
        .filter(([input]) => input.version === 2 || 'withNext' in input)
        .map(([input]) => input.key);
    await certify('1.pem', key.versions[0]!);
    key.versions.push(ecKey());
    broker.keys['bare'] = { algorithms: ['ES256'], versions: [ecKey(), ecKey()] };
    await keyOf('ec');
    expect(acknowledged()).toEqual([]);
    expect(log()).toContain('the rotation of ec waits: add a certificate for version 2');
    await certify('2.pem', key.versions[1]!);
    expireListing();
    await keyOf('ec');
    expect(acknowledged()).toContain('ec');
  });

  test('fetches the next public key of a key it has signed with in the background, so an idle application does not block rotation', async () => {
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
    const { broker, sign } = await start();
    await sign('ec');
    broker.keys['rsa']!.versions.push(ecKey());
    broker.keys['ec']!.versions.push(ecKey());
    vi.advanceTimersByTime(60_000);
    await nextTurn();
    expect(broker.getPublicKey.mock.calls.flatMap(([input]) => ('passive' in input ? [] : input))).toEqual([
      { key: 'ec', version: 2, all: true },
    ]);
  });

  test('signs with the old key version until the active one has a certificate, and keeps existing handles on the old one', async () => {
    const { broker, rpc, session, certify, key, keyOf, sign } = await withFolder();
    await certify('1.pem', key.versions[0]!);
    key.active = key.versions.push(ecKey(), ecKey());
    const old = await keyOf('ec');
    await certify('3.pem', key.versions[2]!);
    expireListing();
    const current = await keyOf('ec');
    for (const handle of [old, current]) await sign(handle);
    expect(broker.sign.mock.calls.map(([input]) => input)).toMatchObject([{ version: 1 }, { version: 3 }]);
    expect(await rpc.attribute(session, current, ID)).toEqual(await rpc.attribute(session, old, ID));
  });

  test('fails C_FindObjectsInit if the certificate folder disappears, and refuses to start without the folder', async () => {
    const { broker, rpc, session, folder, log } = await withFolder();
    rmSync(folder, { recursive: true });
    expect(await rpc.result('FindObjectsInit', session, template(PRIVATE))).toBe('DEVICE_ERROR');
    expect(log()).toContain('cannot read the certificate folder');
    await expect(serveHere(PKCS11, broker.client, ['--certificates', folder])).rejects.toThrow(
      'is not a folder',
    );
  });
});
