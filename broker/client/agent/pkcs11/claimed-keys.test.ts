import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { serveHere } from '../../../../test/fakes/agent/agent.ts';
import {
  ay,
  connectRpc,
  ecKey,
  HANDSHAKE,
  mechanism,
  standInBroker,
  u32,
  u64,
} from '../../../../test/fakes/agent/p11-kit.ts';
import { CKA } from '../../../base/pkcs11-attributes.ts';
import { type ClaimKeyInput, LastmileError, type PoolKey } from '../../client.ts';
import { listIdentities } from '../ssh/identities.ts';
import { PKCS11 } from './service.ts';

const [PUBLIC, PRIVATE] = [2, 3];
const [RSA, EC] = [mechanism(0), mechanism(0x1040)];
const OUTAGE = new LastmileError('BROKER_UNAVAILABLE', 'no broker', {
  code: 'UNAVAILABLE',
  performed: 'unknown',
});
const DENIAL = new LastmileError('POLICY_DENIED', 'no rule', { code: 'PERMISSION_DENIED', performed: 'no' });
const UNUSABLE = new LastmileError('KEY_UNUSABLE', 'unusable', { performed: 'no' });

type Values = { [name in keyof typeof CKA]?: boolean | number | string | Buffer | undefined };
const hex = (text: string) => Buffer.from(text, 'hex');
const P256: Values = { EC_PARAMS: hex('06082a8648ce3d030107') };

function attributes(values: Values): Buffer {
  const encoded = Object.entries(values).flatMap(([name, value]) => {
    const head = (length: number) => [u32(CKA[name as keyof typeof CKA]), Buffer.of(1), u32(length)];
    if (value === undefined) return [];
    if (typeof value === 'boolean') return Buffer.concat([...head(1), Buffer.of(Number(value))]);
    if (typeof value === 'number') return Buffer.concat([...head(8), u64(value)]);
    return Buffer.concat([...head(value.length), u32(value.length), Buffer.from(value)]);
  });
  return Buffer.concat([u32(encoded.length), ...encoded]);
}

/** A broker with the ordinary keys `ec` and `rsa`, and two P-256 keys in a pool. */
function poolBroker() {
  const broker = standInBroker();
  const pool = new Map<string, PoolKey>();
  for (const key of ['dns/1', 'dns/2']) {
    broker.keys[key] = { algorithms: ['ES256'], versions: [ecKey()] };
    pool.set(key, { name: 'dns', state: 'unclaimed' });
  }
  const spies = {
    listKeys: vi.fn(async () =>
      (await broker.listKeys()).map((one) => ({ ...one, pool: pool.get(one.key) })),
    ),
    claimKey: vi.fn(async ({ id, label }: ClaimKeyInput, _options: { requestId: Uint8Array }) => {
      const [key] = [...pool].find(([, { state }]) => state === 'unclaimed') ?? [];
      if (key === undefined) throw UNUSABLE;
      pool.set(key, { name: 'dns', state: 'claimed', version: 1, id: id!, label: label! });
      return { key, version: 1 };
    }),
    releaseKey: vi.fn(
      async ({ key }: { key: string }) => void pool.set(key, { name: 'dns', state: 'spent' }),
    ),
  };
  return { ...broker, ...spies, pool, client: { ...broker.client, ...spies } as typeof broker.client };
}

async function start(broker = poolBroker(), args = ['--key-pool', 'dns']) {
  const agent = await serveHere(PKCS11, broker.client, args);
  onTestFinished(agent.stop);
  const rpc = await connectRpc(agent.socket);
  await rpc.ok('Initialize', ...HANDSHAKE);
  const session = (await rpc.ok('OpenSession', 0, 6)).readUInt32BE(4);
  return {
    broker,
    rpc,
    session,
    log: () => agent.log.join('\n'),
    async generate(ID: string, how = EC) {
      const values = await rpc.ok(
        'GenerateKeyPair',
        session,
        how,
        attributes(P256),
        attributes({ ID, LABEL: 'zone' }),
      );
      return { publicKey: values.readUInt32BE(4), privateKey: values.readUInt32BE(12) };
    },
    attempt: (ofPublic = P256, ofPrivate: Values = { TOKEN: true }, how = EC) =>
      rpc.result('GenerateKeyPair', session, how, attributes(ofPublic), attributes(ofPrivate)),
    /** Returns the handles, or the error. */
    async search(values: Values) {
      const result = await rpc.result('FindObjectsInit', session, attributes(values));
      if (result !== 'OK') return result;
      const found = await rpc.ok('FindObjects', session, u32(100));
      await rpc.ok('FindObjectsFinal', session);
      return Array.from({ length: found.readUInt32BE(1) }, (_, at) => found.readUInt32BE(9 + 8 * at));
    },
    destroy: (handle: number) => rpc.result('DestroyObject', session, handle),
  };
}

const expireListing = () => vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 10_000);
afterEach(() => void vi.restoreAllMocks());

test('without a pool the token is read-only, and offers no key generation', async () => {
  const flagsAndMechanisms = async ({ rpc }: Awaited<ReturnType<typeof start>>) => [
    (await rpc.ok('GetTokenInfo', 0)).readUInt32BE(116) & 2,
    await rpc.result('GetMechanismInfo', 0, 0x1040),
    (await rpc.ok('GetMechanismList', 0, u32(100))).includes(u64(0x1040)),
  ];
  const readOnly = await start(poolBroker(), []);
  expect(await flagsAndMechanisms(readOnly)).toEqual([2, 'MECHANISM_INVALID', false]);
  expect([await readOnly.attempt(), await readOnly.destroy(1)]).toEqual(
    Array(2).fill('TOKEN_WRITE_PROTECTED'),
  );
  expect(await flagsAndMechanisms(await start())).toEqual([0, 'OK', true]);
});

test('hides unclaimed keys, and a restarted agent finds a claimed one by ID and signs with its version', async () => {
  const { broker, generate, search } = await start();
  expect(await search({ CLASS: PRIVATE })).toHaveLength(4);
  const { publicKey, privateKey } = await generate('a');
  expect(await search({ ID: 'a', LABEL: 'zone' })).toEqual([privateKey, publicKey]);
  expect(await search({ CLASS: PRIVATE })).toHaveLength(5);

  const key = broker.keys['dns/1']!;
  key.active = key.versions.push(ecKey());
  const { rpc, session, ...again } = await start(broker);
  const [handle] = (await again.search({ CLASS: PRIVATE, ID: 'a' })) as [number];
  expect(await rpc.attribute(session, handle, CKA.PUBLIC_KEY_INFO)).toEqual(
    key.versions[0]!.export({ type: 'spki', format: 'der' }),
  );
  await rpc.ok('SignInit', session, mechanism(0x1041), handle);
  await rpc.ok('Sign', session, ay(Buffer.alloc(32)), u32(64));
  expect(broker.sign.mock.lastCall?.[0]).toMatchObject({ key: 'dns/1', version: 1 });
});

test('the SSH agent offers neither unclaimed nor spent keys', async () => {
  const { client, pool } = poolBroker();
  pool.set('dns/2', { name: 'dns', state: 'spent' });
  const named = ['ec', 'rsa', 'dns/1', 'dns/2'];
  const watchKeys = vi.fn((_input: object) => ({ next: async () => ({}) }));
  const call = (_label: string, use: (client: object) => unknown) => use({ ...client, watchKeys });
  await listIdentities(
    { settings: { list: () => named, text: () => undefined }, call, log: () => undefined } as never,
    new AbortController().signal,
  );
  expect(watchKeys.mock.lastCall?.[0]).toMatchObject({ keys: ['ec', 'rsa'] });
});

test.each<[string, Values, Buffer, object]>([
  [
    'RSA',
    { MODULUS_BITS: 3072, PUBLIC_EXPONENT: hex('00010001') },
    RSA,
    { algorithm: 'RS256', rsaBits: 3072 },
  ],
  ['P-384', { EC_PARAMS: hex('06052b81040022') }, EC, { algorithm: 'ES384' }],
  ['P-256, from a client that encodes no parameter', P256, u32(0x1040), { algorithm: 'ES256' }],
])('claims a key of the requested type: %s', async (_, ofPublic, how, wanted) => {
  const { attempt, broker } = await start();
  const ofPrivate = { TOKEN: true, SIGN: true, SENSITIVE: true, EXTRACTABLE: false, DECRYPT: false };
  expect(await attempt({ ...ofPublic, PRIVATE: true }, ofPrivate, how)).toBe('OK');
  expect(broker.claimKey.mock.lastCall?.[0]).toMatchObject({ pool: 'dns', ...wanted });
});

const PAIR = { TOKEN: true, LABEL: 'zone' };
const RSA_2048 = { KEY_TYPE: 0, MODULUS_BITS: 2048, PUBLIC_EXPONENT: hex('010001') };
const POWERDNS = { CLASS: PRIVATE, PRIVATE: true, ID: hex('01020304'), DECRYPT: true, UNWRAP: true };

test.each<[string, Buffer, Values, Values]>([
  ['PowerDNS for RSA', RSA, { ...RSA_2048, ENCRYPT: true, WRAP: true }, POWERDNS],
  ['PowerDNS for ECDSA', EC, { ...P256, ENCRYPT: true, WRAP: true }, POWERDNS],
  [
    'step-ca for RSA',
    RSA,
    { ...RSA_2048, ID: 'a', ENCRYPT: true },
    { ID: 'a', DECRYPT: true, EXTRACTABLE: false },
  ],
  ['pkcs11-tool for ECDSA', EC, { ...P256, PRIVATE: false, DERIVE: true }, { PRIVATE: true, DERIVE: true }],
  ['a program that requests recovery', RSA, { ...RSA_2048, VERIFY_RECOVER: true }, { SIGN_RECOVER: true }],
])('the template of %s gets a key that only signs', async (_, how, ofPublic, ofPrivate) => {
  const { attempt, search } = await start();
  const signing = { ...PAIR, SENSITIVE: true, SIGN: true, ...ofPrivate };
  expect(await attempt({ ...PAIR, CLASS: PUBLIC, VERIFY: true, ...ofPublic }, signing, how)).toBe('OK');
  const others = { DECRYPT: false, UNWRAP: false, DERIVE: false, SIGN_RECOVER: false };
  expect(await search({ ...PAIR, SIGN: true, ...others })).toHaveLength(1);
  expect(await search({ ...PAIR, VERIFY: true, ENCRYPT: false, WRAP: false })).toHaveLength(1);
});

test('refuses a template that no pool key can honour, and claims nothing', async () => {
  const { attempt, broker, rpc } = await start();
  const cases: [result: string, ofPublic: Values, ofPrivate?: Values, how?: Buffer][] = [
    ['TEMPLATE_INCONSISTENT', P256, { EXTRACTABLE: true }],
    ['TEMPLATE_INCONSISTENT', P256, { SENSITIVE: false }],
    ['TEMPLATE_INCONSISTENT', P256, { TOKEN: false }],
    ['TEMPLATE_INCONSISTENT', P256, { DECRYPT: true }],
    ['TEMPLATE_INCONSISTENT', P256, { DERIVE: true }],
    ['TEMPLATE_INCONSISTENT', P256, { TOKEN: true, SIGN: false, DERIVE: true }],
    ['TEMPLATE_INCONSISTENT', P256, { TOKEN: true, SIGN: true, DERIVE: true, EXTRACTABLE: true }],
    // pkcs11-tool --usage-decrypt
    ['TEMPLATE_INCONSISTENT', { MODULUS_BITS: 2048, ENCRYPT: true }, { TOKEN: true, DECRYPT: true }, RSA],
    // keytool -genkeypair, without and with `attributes = compatibility`
    ['TEMPLATE_INCONSISTENT', P256, {}],
    ['TEMPLATE_INCONSISTENT', { ...P256, VERIFY: true }, { SIGN: true, DERIVE: true }],
    ['TEMPLATE_INCONSISTENT', P256, { KEY_TYPE: 0 }],
    ['TEMPLATE_INCONSISTENT', { ...P256, WRAP: true }],
    ['TEMPLATE_INCONSISTENT', { ...P256, ID: 'a' }, { ID: 'b' }],
    ['ATTRIBUTE_TYPE_INVALID', P256, { VALUE: 'secret' }],
    ['ATTRIBUTE_VALUE_INVALID', P256, { ID: 'a'.repeat(129) }],
    ['ATTRIBUTE_VALUE_INVALID', P256, { LABEL: 'a'.repeat(256) }],
    ['ATTRIBUTE_VALUE_INVALID', { MODULUS_BITS: 2048, PUBLIC_EXPONENT: hex('03') }, {}, RSA],
    ['KEY_SIZE_RANGE', { MODULUS_BITS: 1024 }, {}, RSA],
    ['TEMPLATE_INCOMPLETE', { TOKEN: true }, {}, RSA],
    ['TEMPLATE_INCOMPLETE', {}],
    ['CURVE_NOT_SUPPORTED', { EC_PARAMS: hex('06032b6570') }],
    ['MECHANISM_INVALID', P256, {}, mechanism(0x1055)],
  ];
  for (const [result, ...request] of cases)
    expect(await attempt(...request), JSON.stringify(request)).toBe(result);
  expect(await rpc.result('GenerateKeyPair', await rpc.open(), EC, attributes(P256), u32(0))).toBe(
    'SESSION_READ_ONLY',
  );
  expect(broker.claimKey).not.toHaveBeenCalled();
});

test.each([
  ['DEVICE_MEMORY', UNUSABLE, 'ask an operator to fill it'],
  ['FUNCTION_REJECTED', DENIAL, 'claim a key from dns: POLICY_DENIED'],
  ['DEVICE_ERROR', OUTAGE, 'claim a key from dns: BROKER_UNAVAILABLE'],
])('a failed claim returns CKR_%s and logs the cause', async (result, error, line) => {
  const { attempt, broker, log } = await start();
  broker.claimKey.mockRejectedValueOnce(error);
  expect(await attempt()).toBe(result);
  expect(log()).toContain(line);
});

test("an application's retry after an outage repeats the claim's idempotency key, and a later claim does not", async () => {
  const { attempt, broker } = await start();
  broker.claimKey.mockRejectedValueOnce(OUTAGE);
  for (const result of ['DEVICE_ERROR', 'OK', 'OK']) expect(await attempt(P256, { ID: 'a' })).toBe(result);
  const [first, retry, later] = broker.claimKey.mock.calls.map(([, { requestId }]) => requestId);
  expect(retry).toEqual(first);
  expect(later).not.toEqual(first);
});

test('destroying the public key leaves the private key, whose destruction releases the claim', async () => {
  const { broker, generate, search, destroy } = await start();
  const { publicKey, privateKey } = await generate('a');
  expect(await destroy(publicKey)).toBe('OK');
  expect(await search({ ID: 'a' })).toEqual([privateKey]);
  expect(broker.releaseKey).not.toHaveBeenCalled();
  broker.releaseKey.mockRejectedValueOnce(OUTAGE);
  expect(await destroy(privateKey)).toBe('DEVICE_ERROR');
  expect(await search({ ID: 'a' })).toEqual([privateKey]);
  expect([await destroy(privateKey), await destroy(privateKey)]).toEqual(['OK', 'OBJECT_HANDLE_INVALID']);
  expect(await (await start(broker)).search({ ID: 'a' })).toEqual([]);
});

test('the public key can be destroyed after the private key, and an older listing does not bring the pair back', async () => {
  const { broker, generate, search, destroy } = await start();
  const { publicKey, privateKey } = await generate('a');
  broker.listKeys.mockResolvedValue(await broker.listKeys());
  expect(await destroy(privateKey)).toBe('OK');
  expect(await search({ ID: 'a' })).toEqual([]);
  expect(await destroy(publicKey)).toBe('OK');
  expect(broker.releaseKey).toHaveBeenCalledTimes(1);
});

test('refuses to destroy a key that is not from a pool', async () => {
  const { search, destroy } = await start();
  const [handle] = (await search({ CLASS: PUBLIC, LABEL: 'ec' })) as [number];
  expect(await destroy(handle)).toBe('ACTION_PROHIBITED');
});

test("a refused retry keeps the claim's idempotency key", async () => {
  const { attempt, broker } = await start();
  broker.claimKey.mockRejectedValueOnce(OUTAGE).mockRejectedValueOnce(DENIAL);
  for (const isOk of [false, false, true]) expect((await attempt(P256, { ID: 'a' })) === 'OK').toBe(isOk);
  const [first, , last] = broker.claimKey.mock.calls.map(([, { requestId }]) => requestId);
  expect(last).toEqual(first);
});

test('finds a key that was listed as spent once the broker has recovered its claim', async () => {
  const { broker, search } = await start();
  broker.pool.set('dns/1', { name: 'dns', state: 'spent' });
  expect(await search({ ID: 'a' })).toEqual([]);
  broker.pool.set('dns/1', {
    name: 'dns',
    state: 'claimed',
    version: 1,
    id: Buffer.from('a'),
    label: Buffer.of(),
  });
  expect(await search({ ID: 'a' })).toHaveLength(2);
});

test("sees another agent's claim at once, and its release in the next listing", async () => {
  const { broker, search } = await start();
  expect(await search({ ID: 'a' })).toEqual([]);
  const other = await start(broker);
  const { privateKey } = await other.generate('a');
  expect(await search({ ID: 'a' })).toHaveLength(2);
  await other.destroy(privateKey);
  expireListing();
  expect(await search({ ID: 'a' })).toEqual([]);
});

test('during an outage a search finds a known key, and fails for any other', async () => {
  const { broker, generate, search } = await start();
  await generate('a');
  await search({ ID: 'a' });
  broker.listKeys.mockRejectedValue(OUTAGE);
  expireListing();
  expect(await search({ ID: 'a' })).toHaveLength(2);
  expect(await search({ ID: 'b' })).toBe('DEVICE_ERROR');
  expect(await (await start(broker)).search({ ID: 'a' })).toBe('DEVICE_ERROR');
});

test('a claimed key stays while no rule lists it, and a search for it fails if its public key is refused', async () => {
  const { broker, generate, search } = await start();
  await generate('a');
  broker.listKeys.mockResolvedValueOnce([]).mockResolvedValueOnce([]);
  expect(await search({ ID: 'a' })).toHaveLength(2);

  broker.listKeys.mockReset();
  const read = broker.getPublicKey.getMockImplementation()!;
  broker.getPublicKey.mockImplementation((input) =>
    input.key === 'dns/1' ? Promise.reject(UNUSABLE) : read(input),
  );
  const again = await start(broker);
  expect(await again.search({ ID: 'a' })).toBe('KEY_FUNCTION_NOT_PERMITTED');
  expect(await again.search({ CLASS: PRIVATE })).toHaveLength(4);
});
