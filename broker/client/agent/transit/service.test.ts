import { createHash, generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { request } from 'node:http';
import { connect } from 'node:net';
import { json, text } from 'node:stream/consumers';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { serveHere } from '../../../../test/fakes/agent/agent.ts';
import {
  type CallOptions,
  type GrpcCode,
  type KeyRef,
  LastmileError,
  type LastmileReason,
} from '../../client.ts';
import { assertValid } from '../../verification.ts';
import { TRANSIT } from './service.ts';

const KEYS = {
  'a/ec': ['ES256'],
  p521: ['ES512'],
  wallet: ['ES256K'],
  rsa: ['RS256', 'PS256'],
  pkcs1: ['RS256'],
  ed: ['Ed25519'],
};
type Data = { plaintext: string; keys: Record<number, { public_key?: string }> };
const OUT = Buffer.from([0xfb, 0xff]);
const HI = Buffer.from('hi');

async function start(args: string[] = [], overrides = {}) {
  const used = vi.fn(async (_input: object, _options: CallOptions): Promise<object> => {
    const log = { origin: 'log', leafIndex: 7 };
    const plaintext = Buffer.from(HI);
    return {
      signature: OUT,
      mac: OUT,
      ciphertext: OUT,
      wrapped: OUT,
      plaintext,
      valid: true,
      version: 2,
      log,
    };
  });
  const methods = [
    'sign',
    'verify',
    'mac',
    'verifyMac',
    'encrypt',
    'decrypt',
    'reEncrypt',
    'generateDataKey',
  ];
  const client = {
    ...Object.fromEntries(methods.map((name) => [name, used])),
    listKeys: async () => Object.entries(KEYS).map(([key, algorithms]) => ({ key, algorithms })),
    getPublicKey: async ({ key, version }: KeyRef) => ({
      algorithms: version === 9 ? ['ES384'] : KEYS[key as 'rsa'],
    }),
    ...overrides,
  };
  const { socket, log, stop } = await serveHere(TRANSIT, client as object, args);
  onTestFinished(stop);
  const send = async (path: string, body: unknown, method = 'POST', headers = {}) => {
    const sent = request({ socketPath: socket, path: `/v1/transit/${path}`, method, headers });
    sent.end(typeof body === 'string' ? body : JSON.stringify(body));
    const [response] = await once(sent, 'response');
    return { status: response.statusCode, ...((await json(response)) as { data: Data }) };
  };
  const raw = (bytes: string) => {
    const connection = connect(socket);
    connection.write(bytes);
    return connection;
  };
  return { send, raw, log, used };
}

const input = 'aGk=';
const SIGN = 'POST /v1/transit/sign/a/ec HTTP/1.1\r\nContent-Length: 16\r\n\r\n{"input":"aGk="}';
const sha256 = createHash('sha256').update(HI).digest();

describe('Vault Transit request translation', () => {
  it.each<[string, object, object]>([
    ['sign/short', { input }, { key: 'a/ec', algorithm: 'ES256', message: HI, signatureFormat: 'der' }],
    [
      'sign/a%2Fec',
      { input: 'aG\nk=\n', context: '', nonce: null, derived: false },
      { key: 'a/ec', message: HI },
    ],
    ['sign/a/ec/sha2-256', { input: sha256.toString('base64'), prehashed: 'true' }, { digest: sha256 }],
    ['sign/a%252Fec', { input }, { key: 'a/ec' }],
    ['sign/wallet', { input }, { algorithm: 'ES256K', message: HI }],
    ['sign/p521', { input }, { algorithm: 'ES512', digest: sha256 }],
    ['sign/p521/sha2-512', { input, hash_algorithm: 'sha2-256' }, { message: HI }],
    [
      'sign/a/ec',
      { input, key_version: '9', hash_algorithm: 'sha2-384' },
      { algorithm: 'ES384', version: 9 },
    ],
    ['sign/pkcs1', { input }, { algorithm: 'PS256' }],
    ['sign/rsa', { input, signature_algorithm: 'pkcs1v15', salt_length: 'auto' }, { algorithm: 'RS256' }],
    ['sign/ed', { input, signature_algorithm: 'pkcs1v15' }, { algorithm: 'Ed25519', message: HI }],
    [
      'verify/rsa//sha2-256',
      { input, signature: 'vault:v3:+/8=' },
      { algorithm: 'PS256', version: 3, signature: OUT },
    ],
    ['verify/pkcs1', { input, signature: 'vault:v3:+/8=' }, { algorithm: 'RS256' }],
    [
      'verify/short',
      { input, signature: 'vault:v1:-_8', marshaling_algorithm: 'jws' },
      { signatureFormat: 'raw', signature: OUT },
    ],
    ['verify/k/sha2-512', { input, hmac: 'vault:v3:+/8=' }, { algorithm: 'HS512', version: 3, mac: OUT }],
    ['hmac/k', { input, algorithm: 'sha2-384', key_version: 1 }, { algorithm: 'HS384', version: 1 }],
    ['encrypt/k/none', { plaintext: input, associated_data: input }, { key: 'k/none', associatedData: HI }],
    [
      'decrypt/k',
      { ciphertext: 'vault:v1:+/8=', associated_data: input },
      { ciphertext: OUT, associatedData: HI },
    ],
    [
      'rewrap/k',
      { ciphertext: 'vault:v1:+/8=', associated_data: input, key_version: 0 },
      { associatedData: HI },
    ],
    ['encrypt/k', { name: 'other', plaintext: '' }, { key: 'k', plaintext: Buffer.alloc(0) }],
    ['datakey/wrapped/k', { encryption_context: '{"a":"b"}' }, { encryptionContext: { a: 'b' } }],
    ['datakey/plaintext/k', { bits: 512, associated_data: input }, { length: 64, associatedData: HI }],
  ])('translates %s %j into a broker call', async (path, body, expected) => {
    const { send, used } = await start(['--alias', 'short=a/ec']);
    expect(await send(path, body, 'PUT')).toMatchObject({ status: 200 });
    expect(used.mock.calls[0]![0]).toMatchObject(expected);
  });

  it("returns results in Vault's format with the key version and audit reference, and no plaintext for `datakey/wrapped`", async () => {
    const { send } = await start();
    const common = { key_version: 2, log: { origin: 'log', leaf_index: 7 } };
    const jws = await send('sign/a/ec', { input, marshaling_algorithm: 'jws' });
    expect(jws.data).toEqual({ signature: 'vault:v2:-_8', ...common });
    expect((await send('datakey/wrapped/k', '')).data).toEqual({ ciphertext: 'vault:v2:+/8=', ...common });
    expect((await send('datakey/plaintext/k', '')).data.plaintext).toBe(input);
  });

  it('passes on the context and the idempotency key from headers', async () => {
    const { send, used } = await start(['--tool', 'ci']);
    const id = '0123456789abcdef';
    await send('hmac/k', { input }, 'POST', {
      'Lastmile-Reason': 'v2',
      'Lastmile-Tool': 'x',
      'Idempotency-Key': id,
    });
    expect(used.mock.calls[0]![1]).toMatchObject({
      context: { tool: 'ci', reason: 'v2' },
      requestId: Buffer.from(id),
    });
  });

  it('resends a request that needs approval with the same idempotency key, waits for the approval, and logs its URL', async () => {
    const { send, used, log } = await start();
    const metadata = { approval: 'a1', link: 'https://pages/#a1' };
    used.mockRejectedValueOnce(
      new LastmileError('APPROVAL_REQUIRED', '0 of 2', { performed: 'no', metadata }),
    );
    expect((await send('sign/a/ec', { input })).status).toBe(200);
    const [first, second] = used.mock.calls.map(([, options]) => options);
    expect(second).toMatchObject({ waitForApproval: true, requestId: first!.requestId });
    expect(log).toEqual([expect.stringContaining('approval a1 at https://pages/#a1')]);
  });

  it('GET keys/NAME omits compromised and suspended key versions, and reports the newest active one as latest_version', async () => {
    const { publicKey } = generateKeyPairSync('ed25519');
    const jwk = publicKey.export({ format: 'jwk' });
    const versions = ['compromised', 'active', 'active', 'suspended', 'pre-activation'].map(
      (state, index) => ({
        version: index + 1,
        state,
        algorithms: ['Ed25519'],
        jwks: index === 1 ? [jwk, jwk] : [jwk],
      }),
    );
    const { send } = await start([], {
      watchKeys: ({ keys }: { keys: string[] }) => [
        { keys: keys[0] === 'ed' ? [{ key: 'ed', purpose: 'sign', versions }] : [] },
      ],
    });
    const { data } = await send('keys/ed', '', 'GET');
    expect(data).toMatchObject({ type: 'ed25519', latest_version: 3, supports_signing: true });
    expect(Object.keys(data.keys)).toEqual(['2', '3', '5']);
    expect(data.keys[3]!.public_key).toBe(
      publicKey.export({ type: 'spki', format: 'der' }).subarray(-32).toString('base64'),
    );
    expect(data.keys[2]!.public_key).toBeUndefined();
    expect(await send('keys/other', '', 'GET')).toMatchObject({ status: 403, reason: 'POLICY_DENIED' });
  });
});

describe('batches', () => {
  const batchOf = (length: number) => ({ batch_input: Array.from({ length }, () => ({ plaintext: input })) });
  const error = (reason: LastmileReason, code: GrpcCode) =>
    new LastmileError(reason, 'why', { code, performed: 'no' });

  it('refuses 1001 items before it uses a key, and accepts 1000', async () => {
    const { send, used } = await start();
    expect(await send('encrypt/k', batchOf(1001))).toMatchObject({
      status: 400,
      errors: [expect.stringContaining('at most 1000')],
    });
    expect(used).not.toHaveBeenCalled();
    expect((await send('encrypt/k', batchOf(1000))).status).toBe(200);
    expect(used).toHaveBeenCalledTimes(1000);
  });

  it("lets items inherit the request's options, but not its plaintext", async () => {
    const { send, used } = await start();
    const batch_input = [{ plaintext: input }, { plaintext: input, encryption_context: { c: '2' } }, {}];
    await send('encrypt/k', { plaintext: '', encryption_context: { c: '1' }, batch_input });
    expect(used.mock.calls.map(([call]) => call)).toMatchObject([
      { encryptionContext: { c: '1' } },
      { encryptionContext: { c: '2' } },
    ]);
  });

  it('gives each item its own idempotency key, which a retry repeats', async () => {
    const { send, used } = await start();
    const key = { 'Idempotency-Key': '0123456789abcdef' };
    for (const headers of [key, key, {}]) await send('encrypt/k', batchOf(2), 'POST', headers);
    const ids = used.mock.calls.map(([, { requestId }]) => Buffer.from(requestId!).toString('hex'));
    expect(ids.map((id) => ids.indexOf(id))).toEqual([0, 1, 0, 1, 4, 5]);
  });

  it('retries only the batch item that needs approval', async () => {
    const { send, used } = await start();
    const metadata = { approval: 'a1' };
    used.mockRejectedValueOnce(
      new LastmileError('APPROVAL_REQUIRED', '0 of 2', { performed: 'no', metadata }),
    );
    expect((await send('encrypt/k', batchOf(2))).status).toBe(200);
    const options = used.mock.calls.map(([, each]) => each);
    expect(options).toMatchObject([{}, {}, { waitForApproval: true, requestId: options[0]!.requestId }]);
  });

  it('returns 429 for a rate-limited batch only if no item succeeded', async () => {
    const { send, used } = await start();
    for (const [length, status] of [
      [1, 429],
      [2, 400],
    ] as const) {
      used.mockRejectedValueOnce(error('RATE_LIMITED', 'RESOURCE_EXHAUSTED'));
      expect((await send('encrypt/k', batchOf(length))).status).toBe(status);
    }
  });

  it('starts no further item once the broker is unreachable', async () => {
    const { send, used } = await start();
    used.mockRejectedValue(error('BROKER_UNREACHABLE', 'UNAVAILABLE'));
    expect(await send('encrypt/k', batchOf(100))).toMatchObject({
      status: 503,
      errors: [expect.stringContaining('100 of 100')],
    });
    expect(used).toHaveBeenCalledTimes(8);
  });

  it('starts no further item once the client disconnects', async () => {
    const { raw, used, log } = await start();
    used.mockImplementation((_, { signal }) =>
      once(signal!, 'abort').then(() => Promise.reject(new Error('cancelled'))),
    );
    const body = JSON.stringify(batchOf(20));
    const connection = raw(
      `POST /v1/transit/encrypt/k HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`,
    );
    await expect.poll(() => used.mock.calls.length).toBe(8);
    connection.destroy();
    await expect.poll(() => log.length).toBe(8);
    expect(used).toHaveBeenCalledTimes(8);
  });
});

it('refuses --alias on the Unix socket while VAULT_ADDR is set, as requests for a real Vault would be redirected', async () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('VAULT_ADDR', 'https://vault.invalid');
  await expect(start(['--alias', 'a=b'])).rejects.toThrow('--transit-port');
  expect((await start(['--alias', 'a=b', '--transit-port', '0'])).log).toEqual([]);
});

describe('bad input', () => {
  const signature = 'vault:v1:+/8=';
  it.each<[string, unknown, number, string, string?, object?]>([
    ['encrypt/k', '{"plaintext":"secret', 400, 'must be a JSON object'],
    ['encrypt/k', '[]', 400, 'must be a JSON object'],
    ['encrypt/k', 'null', 400, 'must be a JSON object'],
    ['encrypt/k', {}, 400, '`plaintext` is missing'],
    ['encrypt/k', { plaintext: 'secret!' }, 400, 'not valid base64'],
    ['encrypt/k', { plaintext: 1234 }, 400, 'must be a base64 string'],
    ['encrypt/k', { plaintext: input, context: input }, 400, '`context` is not supported'],
    ['encrypt/k', { plaintext: input, nonce: input }, 400, '`nonce` is not supported'],
    ['encrypt/k', { plaintext: input, convergent_encryption: true }, 400, 'is not supported'],
    ['datakey/wrapped/k', { batch_input: [{}] }, 400, '`batch_input` is not supported'],
    ['encrypt/k', { batch_input: [] }, 400, 'list of 1 to 1000 objects'],
    ['encrypt/k', { batch_input: [{ plaintext: input }, null] }, 400, 'list of 1 to 1000 objects'],
    ['encrypt/k', { batch_input: [{ reference: [] }] }, 400, '`reference` must not be'],
    ['encrypt/k', '{"batch_input":[{"reference":9007199254740993}]}', 400, 'write it as a string'],
    ['encrypt/k', { batch_input: [{}], partial_failure_response_code: 204 }, 400, 'must be an HTTP status'],
    ['encrypt/k', { plaintext: input, encryption_context: { a: 1 } }, 400, 'object of strings'],
    ['encrypt/k', { plaintext: input, encryption_context: 'secret' }, 400, 'must be a JSON object'],
    ['random/many', {}, 400, 'must be a number'],
    ['hash/md5', { input }, 400, 'SHA-2 or SHA-3'],
    ['keys/new', {}, 405, 'read-only'],
    ['keys/rsa/config', { exportable: true }, 405, 'read-only'],
    ['encrypt/k', { plaintext: input, key_version: -1 }, 400, 'must be a version number'],
    ['encrypt/k', { plaintext: input, key_version: [1] }, 400, 'must not be a list'],
    ['decrypt/k', { ciphertext: input }, 400, 'must have the form'],
    ['rewrap/k', { ciphertext: signature, key_version: 1 }, 400, '`key_version` is not supported'],
    ['datakey/plaintext/k', { bits: 100 }, 400, 'must be one of 128'],
    ['sign/a/ec/sha1', { input }, 400, 'must be sha2-256'],
    ['sign/rsa', { input, hash_algorithm: 'none' }, 400, 'must be sha2-256'],
    ['sign/a/ec', { input, prehashed: true }, 400, 'must have 32 bytes'],
    ['sign/a/ec', { input, prehashed: 'yes' }, 400, 'must be one of true'],
    ['sign/a/ec', { input, marshaling_algorithm: 'p1363' }, 400, 'must be one of asn1'],
    ['sign/rsa', { input, signature_algorithm: 'raw' }, 400, 'must be one of pss'],
    ['sign/rsa', { input, salt_length: 'auto' }, 400, 'must be one of hash, 32'],
    ['verify/a/ec', { input }, 400, 'give either'],
    ['verify/a/ec', { input, signature, hmac: signature }, 400, 'give either'],
    ['verify/a/ec', { input, signature: 'vault:v0:+/8=' }, 400, 'must have the form'],
    ['verify/k', { input, hmac: signature, prehashed: true }, 400, 'omit `prehashed`'],
    ['hmac/k?key_version=1', { input }, 400, 'query parameters'],
    ['decrypt/k', { ciphertext: signature }, 400, 'x-vault-wrap-ttl', 'POST', { 'X-Vault-Wrap-TTL': '5m' }],
    ['decrypt/k', { ciphertext: signature }, 400, 'x-vault-namespace', 'POST', { 'X-Vault-Namespace': 'b' }],
    ['hmac/k', { input }, 400, '16 to 64 bytes', 'POST', { 'Idempotency-Key': 'short' }],
    ['export/signing-key/k', '', 404, 'unsupported path', 'GET'],
    ['constructor/k', '', 404, 'unsupported path'],
    ['keys/k/rotate', '', 405, 'read-only'],
    ['datakey/plaintext/k', '', 405, 'use POST or PUT', 'GET'],
    ['hmac/k', { input }, 431, 'HPE_HEADER_OVERFLOW', 'POST', { Long: 'x'.repeat(20_000) }],
  ])(
    'rejects a request to %s with the body %j with HTTP %i, without using a key',
    async (path, body, status, message, method, headers) => {
      const { send, used, log } = await start();
      expect(await send(path, body, method, headers)).toMatchObject({
        status,
        errors: [expect.stringContaining(message)],
      });
      expect(log).toEqual([expect.stringContaining(message)]);
      expect(log[0]).not.toContain('secret');
      expect(used).not.toHaveBeenCalled();
    },
  );

  it('accepts a message of 1 MiB and refuses a body over 1.5 MiB', async () => {
    const { send } = await start();
    const sized = (bytes: number) => send('hmac/k', { input: Buffer.alloc(bytes).toString('base64') });
    expect((await sized(1200 << 10)).status).toBe(413);
    expect((await sized(1 << 20)).status).toBe(200);
  });

  it('answers malformed, truncated and pipelined requests with 400, and uses no key', async () => {
    const { raw, used, log } = await start();
    for (const connection of [raw('\0\x01junk\r\n'), raw(SIGN.slice(0, -3)).end(), raw(SIGN + SIGN)])
      expect(await text(connection)).toMatch(/^HTTP\/1.1 400 .*\{"errors":\[".+"\]\}\n$/s);
    expect(log).toHaveLength(3);
    expect(used).not.toHaveBeenCalled();
  });

  it('returns HTTP 408 to a client that sends its request too slowly, but does not time out a request that waits for the broker', async () => {
    const { raw, used } = await start(['--read-timeout', '1s']);
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    const slow = ['', 'POST /v1/tr', SIGN.slice(0, -3)].map(raw);
    const arrived = Promise.withResolvers<void>();
    const release = Promise.withResolvers<void>();
    const sign = used.getMockImplementation()!;
    used.mockImplementationOnce((...args) => {
      arrived.resolve();
      return release.promise.then(() => sign(...args));
    });
    const waiting = raw(SIGN);
    await arrived.promise;
    vi.advanceTimersByTime(1000);
    slow[2]!.write(SIGN.slice(-3));
    for (const connection of slow) expect(await text(connection)).toMatch(/^HTTP\/1.1 408 /);
    release.resolve();
    expect(await text(waiting)).toMatch(/^HTTP\/1.1 200 /);
    expect(used).toHaveBeenCalledTimes(1);
  });

  it('cancels the call when the client disconnects', async () => {
    const { raw, used } = await start();
    used.mockReturnValue(new Promise(() => undefined));
    const connection = raw(SIGN);
    await expect.poll(() => used.mock.calls.length).toBe(1);
    const signal = used.mock.calls[0]![1].signal!;
    expect(signal.aborted).toBe(false);
    connection.destroy();
    await once(signal, 'abort');
  });

  it.each<[LastmileReason, GrpcCode, number]>([
    ['POLICY_DENIED', 'PERMISSION_DENIED', 403],
    ['SVID_EXPIRED', 'UNAUTHENTICATED', 403],
    ['APPROVAL_REQUIRED', 'FAILED_PRECONDITION', 403],
    ['CIPHERTEXT_REJECTED', 'INVALID_ARGUMENT', 400],
    ['RATE_LIMITED', 'RESOURCE_EXHAUSTED', 429],
    ['BROKER_UNREACHABLE', 'UNAVAILABLE', 503],
    ['DEADLINE_EXCEEDED', 'DEADLINE_EXCEEDED', 504],
    ['INTERNAL', 'INTERNAL', 500],
  ])(
    'maps the broker error %s to an HTTP status, logs it and serves the next request',
    async (reason, code, status) => {
      const { send, used, log } = await start();
      used.mockRejectedValueOnce(new LastmileError(reason, 'why', { code, performed: 'no' }));
      expect(await send('hmac/k', { input })).toMatchObject({ status, reason, errors: [`${reason}: why`] });
      expect(log).toEqual([`transit: POST /v1/transit/hmac/k: ${reason}: why`]);
      expect((await send('hmac/k', { input })).status).toBe(200);
    },
  );

  it('answers a failure that has spent a guess with a status that no client retries', async () => {
    const { send, used } = await start();
    const details = { code: 'UNAVAILABLE', performed: 'unknown', metadata: { attempts_left: '9' } } as const;
    used.mockRejectedValueOnce(new LastmileError('TOKEN_UNREACHABLE', 'away', details));
    expect(await send('hmac/k', { input })).toMatchObject({ status: 400, reason: 'TOKEN_UNREACHABLE' });
  });

  it.each([['a/b=c'], ['name'], ['a=b', 'a=c']])(
    'refuses to start with a malformed or duplicate --alias (%s)',
    async (...aliases) => {
      await expect(start(aliases.flatMap((alias) => ['--alias', alias]))).rejects.toThrow('--alias');
    },
  );
});

it.each([
  [undefined, '168h'],
  ['10s', '10s'],
])("lets Vault's clients wait for approval, unless the user set a timeout (%s)", (given, expected) => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('VAULT_CLIENT_TIMEOUT', given);
  expect(TRANSIT.variables('/socket')).toMatchObject({ VAULT_CLIENT_TIMEOUT: expected });
});

it.each(['signature', 'hmac'])('calls no `%s` invalid after an unfinished search', async (field) => {
  const refuse = async ({ version }: KeyRef) =>
    assertValid('MAC', { valid: false, version: 1, versionsUntried: version === 2 });
  const { send } = await start([], { verify: refuse, verifyMac: refuse });
  const verify = (version: number) => send('verify/ed', { input: 'aGk=', [field]: `vault:v${version}:+/8=` });
  expect(await verify(1)).toMatchObject({ status: 200, data: { valid: false } });
  expect(await verify(2)).toMatchObject({ status: 400, reason: 'VERIFICATION_INCOMPLETE' });
});
