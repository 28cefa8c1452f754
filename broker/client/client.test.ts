// @module-tag heavy

import { createSign, generateKeyPairSync, scryptSync } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { compactVerify } from 'jose';
import { afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { SvidIssuer, writeSvidFiles } from '../../test/fakes/identity/svid-files.ts';
import { FakeBroker, refusal } from '../../test/fakes/network/fake-broker.ts';
import { REASONS } from '../proto/reasons.ts';
import { connect, type LastmileClient, LastmileError, LastmileReason } from './client.ts';
import { connectControl } from './control-client.ts';

const BROKER = 'spiffe://example.org/lastmile/broker';
const PAYMENTS = 'spiffe://example.org/ns/payments/sa/api';
const LOG = { origin: 'example.org/log', leafIndex: 7 };
const BYTES = new Uint8Array([1, 2, 3]);

let issuer: SvidIssuer;
let directory: string;
let broker: FakeBroker;
let client: LastmileClient;
let seen: Record<string, unknown>;

beforeAll(async () => {
  issuer = await SvidIssuer.create();
});
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'client-'));
  const svid = writeSvidFiles(directory, await issuer.issue(PAYMENTS), issuer.certificate);
  broker = await FakeBroker.start(await issuer.issue(BROKER), issuer.certificate);
  client = await connect({ target: broker.target, brokerId: BROKER, svid });
});
afterEach(async () => {
  client.close();
  await broker.stop();
  rmSync(directory, { recursive: true });
});

function answers(method: string, response: Record<string, unknown>): void {
  broker.answers.set(method, (request) => {
    seen = { ...request };
    return response;
  });
}

it('has a constant for every reason', () => {
  for (const reason of [...REASONS, 'CLIENT_CLOSED']) expect(LastmileReason[reason]).toBe(reason);
});

it('returns the whole key set, and never a single key instead', async () => {
  answers('GetPublicKey', { jwk: '{"kid":"b"}', keySet: '{"keys":[{"kid":"a"},{"kid":"b"}]}' });
  expect(await client.getKeySet({ key: 'k' })).toEqual({ keys: [{ kid: 'a' }, { kid: 'b' }] });
  expect(seen).toMatchObject({ withNext: true, withPrevious: true });
  answers('GetPublicKey', { jwk: '{"kid":"b"}' });
  await expect(client.getKeySet({ key: 'k' })).rejects.toThrow('no key set');
});

it('encodes every byte result', async () => {
  const request = { key: 'k', algorithm: 'ES256', message: 'm' };
  const stored = { key: 'k', ciphertext: BYTES };
  for (const [rpc, fields, call] of [
    ['Sign', ['signature'], () => client.sign(request)],
    ['Mac', ['mac'], () => client.mac(request)],
    ['Mac', ['mac'], () => client.call('Mac', request)],
    ['Encrypt', ['ciphertext'], () => client.encrypt({ key: 'k', plaintext: 'p' })],
    ['Decrypt', ['plaintext'], () => client.decrypt(stored)],
    ['ReEncrypt', ['ciphertext'], () => client.reEncrypt(stored)],
    ['GenerateDataKey', ['plaintext', 'wrapped'], () => client.generateDataKey({ key: 'k' })],
    ['GenerateRandom', ['random'], () => client.generateRandom(3)],
    ['GetReceipt', ['entry', 'leafHash'], () => client.getReceipt(7)],
    ['GetTrail', ['content'], () => client.getTrail({})],
    ['SignDsse', ['envelope'], () => client.signDsse({ key: 'k', payloadType: 't', payload: 'p' })],
    [
      'SignCertificate',
      ['certificate'],
      () => client.signCertificate({ key: 'k', profile: 'p', csr: BYTES }),
    ],
  ]) {
    answers(rpc, { ...Object.fromEntries(fields.map((field) => [field, BYTES])), log: LOG });
    const result = await call();
    for (const field of fields) expect(result[field].toString('base64'), `${rpc} ${field}`).toBe('AQID');
  }
});

it('finishes a `seal` that is still looking its key up at `close`, and refuses new calls', async () => {
  answers('ListKeys', { keys: [] });
  answers('GenerateDataKey', { plaintext: Buffer.alloc(32), wrapped: BYTES, version: 2, log: LOG });
  const sealed = client.seal({ key: 'k', plaintext: 'p' });
  client.close();
  await expect(client.generateRandom(1)).rejects.toMatchObject({ reason: 'CLIENT_CLOSED' });
  expect(await sealed).toMatchObject({ version: 2 });
});

describe('call', () => {
  it("keeps the request's own ID and context", async () => {
    answers('Mac', { mac: BYTES, version: 1, log: LOG });
    const request = { key: 'k', requestId: Buffer.alloc(16, 7), context: { ticket: 'T-1' } };
    expect(await client.call('Mac', request, { context: { tool: 'shop' } })).toMatchObject({ version: 1 });
    expect(seen).toMatchObject({ ...request, context: { ticket: 'T-1', tool: 'shop' } });
  });

  it.each(['SignStream', 'signJwt', '../Admin/Freeze'])('refuses the method %s', async (method) => {
    await expect(client.call(method, {})).rejects.toThrow('must be one of Sign, Verify');
  });
});

describe('LastmileClient', () => {
  it('signs a message and uses the raw signature format by default', async () => {
    answers('Sign', { signature: BYTES, version: 2, log: LOG });
    const signed = await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message: BYTES });
    expect(signed).toEqual({ signature: BYTES, version: 2, log: LOG });
    expect(signed.signature.constructor).toBe(Uint8Array);
    expect(seen).toMatchObject({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from(BYTES) });
    expect(seen.digest).toBeUndefined();
  });

  it('signs a digest in DER with a pinned version', async () => {
    answers('Sign', { signature: BYTES, version: 3, log: LOG });
    await client.sign({ key: 'k', version: 3, algorithm: 'ES256', digest: BYTES, signatureFormat: 'der' });
    expect(seen).toMatchObject({ version: 3, digest: Buffer.from(BYTES), signatureFormat: 1 });
    expect(seen.message).toBeUndefined();
  });

  it("sets the request's `message` field even if the message to sign is empty", async () => {
    broker.answers.set('Sign', (request) => {
      seen = { content: (request as { content?: string }).content };
      return { signature: BYTES, version: 1, log: LOG };
    });
    await client.sign({ key: 'k', algorithm: 'ES256', message: new Uint8Array() });
    expect(seen.content).toBe('message');
  });

  it('refuses both or neither of message and digest before anything is sent', async () => {
    const both = { key: 'k', algorithm: 'ES256', message: BYTES, digest: BYTES };
    await expect(client.sign(both as never)).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
      performed: 'no',
    });
    await expect(client.sign({ key: 'k', algorithm: 'ES256' } as never)).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    expect(broker.handshakes).toBe(0);
  });

  it('sends a signature for verification and returns the result', async () => {
    answers('Verify', { valid: false, version: 1 });
    await expect(
      client.verify({ key: 'k', algorithm: 'ES256', message: BYTES, signature: BYTES }),
    ).rejects.toMatchObject({ reason: 'VERIFICATION_FAILED' });
    expect(seen).toMatchObject({ signature: Buffer.from(BYTES) });
  });

  it('encrypts and decrypts with associated data', async () => {
    answers('Encrypt', { ciphertext: BYTES, version: 1, log: LOG });
    await expect(client.encrypt({ key: 'k', plaintext: BYTES, associatedData: BYTES })).resolves.toEqual({
      ciphertext: BYTES,
      version: 1,
      log: LOG,
    });
    expect(seen).toMatchObject({ associatedData: Buffer.from(BYTES) });
    answers('Decrypt', { plaintext: BYTES, version: 1, log: LOG });
    await expect(client.decrypt({ key: 'k', ciphertext: BYTES })).resolves.toMatchObject({
      plaintext: BYTES,
    });
  });

  it('computes and verifies MACs', async () => {
    answers('Mac', { mac: BYTES, version: 1, log: LOG });
    await expect(client.mac({ key: 'k', message: BYTES })).resolves.toMatchObject({ mac: BYTES });
    answers('VerifyMac', { valid: true, version: 1, log: LOG });
    await expect(client.verifyMac({ key: 'k', message: BYTES, mac: BYTES })).resolves.toEqual({
      valid: true,
      version: 1,
      log: LOG,
    });
  });

  it('requests JWTs, certificates and DSSE envelopes', async () => {
    answers('SignJwt', { jwt: 'a.b.c', version: 2, log: LOG });
    await expect(client.signJwt({ key: 'k', claims: { sub: 'ä' }, lifetimeSeconds: 60 })).resolves.toEqual({
      jwt: 'a.b.c',
      version: 2,
      log: LOG,
    });
    expect(seen).toMatchObject({
      key: 'k',
      claims: Buffer.from('{"sub":"ä"}'),
      lifetimeSeconds: 60,
      type: '',
    });

    answers('SignCertificate', { certificate: BYTES, version: 1, log: LOG });
    const block = (body: string) =>
      `-----BEGIN CERTIFICATE REQUEST-----\n${body}\n-----END CERTIFICATE REQUEST-----\n`;
    const pem = `# ${block('BAUG')}  ${block('AQID')}`;
    await expect(client.signCertificate({ key: 'k', profile: 'web', csr: pem })).resolves.toEqual({
      certificate: BYTES,
      pem: `-----BEGIN CERTIFICATE-----\n${Buffer.from(BYTES).toString('base64')}\n-----END CERTIFICATE-----\n`,
      version: 1,
      log: LOG,
    });
    expect(seen).toMatchObject({ profile: 'web', csr: Buffer.of(1, 2, 3) });
    await client.signCertificate({ key: 'k', profile: 'root', publicKey: 'self', dnsNames: ['a.example'] });
    expect(seen).toMatchObject({
      publicKey: { spki: Buffer.alloc(0), dnsNames: ['a.example'], uris: [] },
    });

    answers('SignDsse', { envelope: BYTES, version: 1, log: LOG });
    await expect(
      client.signDsse({ key: 'k', payloadType: 'text/plain', payload: 'hello', version: 3 }),
    ).resolves.toEqual({ envelope: BYTES, version: 1, log: LOG });
    expect(seen).toMatchObject({ payloadType: 'text/plain', payload: Buffer.from('hello'), version: 3 });
  });

  it('rejects a malformed CSR without sending a request', async () => {
    seen = undefined as never;
    await expect(client.signCertificate({ key: 'k', profile: 'web', csr: 'not PEM' })).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
      performed: 'no',
    });
    expect(seen).toBeUndefined();
  });

  it('generates data keys and random bytes', async () => {
    answers('GenerateDataKey', { plaintext: BYTES, wrapped: new Uint8Array([9]), version: 1, log: LOG });
    await expect(client.generateDataKey({ key: 'k', length: 32 })).resolves.toMatchObject({
      plaintext: BYTES,
      wrapped: new Uint8Array([9]),
    });
    answers('GenerateRandom', { random: BYTES, log: LOG });
    await expect(client.generateRandom(3)).resolves.toEqual({ random: BYTES, log: LOG });
  });

  it('reads public keys, the list of keys and receipts', async () => {
    answers('GetPublicKey', {
      pem: 'PEM',
      jwk: '{"kty":"EC"}',
      kid: 'x',
      version: 1,
      algorithms: ['ES256'],
      otherJwks: ['{"kty":"OKP"}'],
    });
    await expect(client.getPublicKey({ key: 'k' })).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining('k@1 has 2 key pairs'),
    });
    await expect(client.getPublicKey({ key: 'k', all: true })).resolves.toEqual({
      pem: 'PEM',
      jwk: { kty: 'EC' },
      kid: 'x',
      version: 1,
      algorithms: ['ES256'],
      otherJwks: [{ kty: 'OKP' }],
    });
    const key = { key: 'k', activeVersion: 1, purpose: 'sign', algorithms: ['ES256'], operations: ['sign'] };
    answers('ListKeys', { keys: [key] });
    await expect(client.listKeys()).resolves.toEqual([key]);
    await client.listKeys({ keys: [key.key] });
    expect(seen).toMatchObject({ keys: [key.key] });
    answers('GetReceipt', { receipt: 'c2sp.org/tlog-proof@v1\n', entry: BYTES, leafHash: BYTES });
    await expect(client.getReceipt(7)).resolves.toEqual({
      receipt: 'c2sp.org/tlog-proof@v1\n',
      entry: BYTES,
      leafHash: BYTES,
    });
    expect(seen).toMatchObject({ leafIndex: 7 });
  });

  it('throws LastmileError with the broker’s reason, message and metadata', async () => {
    broker.answers.set('Sign', () => {
      throw refusal('APPROVAL_REQUIRED', 'no', 'two approvals are missing', { approval: '17' });
    });
    const error = await client
      .sign({ key: 'k', algorithm: 'ES256', message: BYTES })
      .catch((e: unknown) => e);
    expect(error).toBeInstanceOf(LastmileError);
    expect(error).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      code: 'FAILED_PRECONDITION',
      performed: 'no',
      metadata: { approval: '17' },
      message: 'two approvals are missing',
    });
  });

  it('rejects a result that has no audit log reference', async () => {
    answers('Sign', { signature: BYTES, version: 1 });
    await expect(client.sign({ key: 'k', algorithm: 'ES256', message: BYTES })).rejects.toMatchObject({
      reason: 'PROTOCOL_MISMATCH',
      performed: 'yes',
    });
  });

  it('is closed by `await using`', async () => {
    let kept: LastmileClient;
    {
      const svid = writeSvidFiles(directory, await issuer.issue(PAYMENTS), issuer.certificate);
      await using scoped = await connect({ target: broker.target, brokerId: BROKER, svid });
      kept = scoped;
    }
    await expect(kept.listKeys()).rejects.toMatchObject({ reason: 'CLIENT_CLOSED' });
  });
});

describe('signJws', () => {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  beforeEach(() => {
    broker.answers.set('Sign', (request) => {
      seen = { ...request };
      const signature = createSign('sha256')
        .update(request.message as Buffer)
        .sign({ key: privateKey, dsaEncoding: 'ieee-p1363' });
      return { signature, version: 4, log: LOG };
    });
  });

  it.each([
    ['an object', { sub: 'x', amount: 1 }, '{"sub":"x","amount":1}'],
    ['a string', 'grüße', 'grüße'],
    ['bytes', new TextEncoder().encode('bytes'), 'bytes'],
  ] as const)('signs %s as a JWS that jose verifies', async (_what, payload, expected) => {
    const jws = await client.signJws({ alg: 'ES256', typ: 'JWT', kid: 'k1' }, payload, {
      key: 'payments/jwt',
      version: 4,
    });
    const verified = await compactVerify(jws, publicKey);
    expect(new TextDecoder().decode(verified.payload)).toBe(expected);
    expect(verified.protectedHeader).toEqual({ alg: 'ES256', typ: 'JWT', kid: 'k1' });
    expect(seen).toMatchObject({ key: 'payments/jwt', version: 4, algorithm: 'ES256' });
  });

  it('rejects `b64: false` and a missing algorithm', async () => {
    await expect(client.signJws({ alg: 'ES256', b64: false }, 'x', { key: 'k' })).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
    });
    await expect(client.signJws({} as never, 'x', { key: 'k' })).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
    });
  });
});

describe('ControlClient', () => {
  it('calls methods of the Admin and Audit services by name and returns their responses', async () => {
    const svid = writeSvidFiles(directory, await issuer.issue(PAYMENTS), issuer.certificate);
    await using operator = await connectControl({ target: broker.target, brokerId: BROKER, svid });
    answers('Freeze', { log: LOG });
    await expect(operator.admin('Freeze', { kind: 'key', subject: 'k', reason: 'r' })).resolves.toMatchObject(
      { log: LOG },
    );
    expect(seen).toMatchObject({ kind: 'key', subject: 'k', reason: 'r' });
    answers('Query', { entries: [{ leafIndex: 3, entry: Buffer.from('{}') }], logSize: 4 });
    const { entries, logSize } = await operator.audit('Query', { limit: 1 });
    expect([entries[0]?.leafIndex, logSize]).toEqual([3, 4]);
  });
});

describe('arguments from JavaScript', () => {
  const KEY = { key: 'k', algorithm: 'ES256' };
  const TEXT = 'payto=bob&amount=1 €';
  const SIGN = { ...KEY, message: BYTES };
  const DSSE = { ...KEY, payloadType: 't' };

  it.each([
    ['sign', 'Sign', 'message'],
    ['verify', 'Verify', 'message'],
    ['mac', 'Mac', 'message'],
    ['verifyMac', 'VerifyMac', 'message'],
    ['encrypt', 'Encrypt', 'plaintext'],
    ['encrypt', 'Encrypt', 'associatedData'],
    ['decrypt', 'Decrypt', 'associatedData'],
    ['reEncrypt', 'ReEncrypt', 'associatedData'],
    ['generateDataKey', 'GenerateDataKey', 'associatedData'],
    ['signDsse', 'SignDsse', 'payload'],
  ])(
    '%s() sends the same bytes in its %s request whether %s is a string, Uint8Array, ArrayBuffer or DataView',
    async (call, method, field) => {
      answers(method, { log: LOG, valid: true });
      const bytes = new TextEncoder().encode(TEXT);
      const view = new DataView(Uint8Array.from([0, ...bytes, 0]).buffer, 1, bytes.length);
      for (const form of [TEXT, bytes, bytes.buffer, view]) {
        seen = {};
        await client[call](
          { key: 'k', ...(call === 'encrypt' && { plaintext: '' }), [field]: form },
          { requestId: 'order-4711-attempt-1' },
        );
        expect(seen[field]).toEqual(Buffer.from(TEXT));
        expect(seen.requestId).toEqual(
          Buffer.from(method === 'GenerateDataKey' ? '' : 'order-4711-attempt-1'),
        );
      }
    },
  );

  it('accepts a plain array as bytes, a numeric string as a number, a Set as a list and null as an omitted argument', async () => {
    answers('Encrypt', { log: LOG });
    await client.encrypt({ key: 'k', version: '2', plaintext: [1, 2, 3], associatedData: null });
    expect(seen).toMatchObject({ version: 2, plaintext: Buffer.from(BYTES) });
    answers('GetPublicKey', { jwk: '{}' });
    await client.getPublicKey({ key: 'k', accepts: new Set(['ES256']) });
    expect(seen.accepts).toEqual(['ES256']);
  });

  it.each([
    ['digest', () => client.sign({ ...KEY, digest: 'ab'.repeat(32) })],
    ['signature', () => client.verify({ ...SIGN, signature: 'AAAA' })],
    ['mac', () => client.verifyMac({ ...SIGN, mac: 'AAAA' })],
    ['ciphertext', () => client.decrypt({ key: 'k', ciphertext: 'AAAA' })],
    ['ciphertext', () => client.reEncrypt({ key: 'k', ciphertext: 'AAAA' })],
    ['message', () => client.sign({ ...KEY, message: { payto: 'bob' } })],
    ['message', () => client.sign({ ...KEY, message: 'a\ud800' })],
    ['message[]', () => client.sign({ ...KEY, message: [256] })],
    ['plaintext', () => client.encrypt({ key: 'k', plaintext: 42 })],
    ['key', () => client.sign({ ...SIGN, key: 7 })],
    ['version', () => client.sign({ ...SIGN, version: 'latest' })],
    ['version', () => client.sign({ ...SIGN, version: 2 ** 32 + 1 })],
    ['signatureFormat', () => client.sign({ ...SIGN, signatureFormat: 'DER' })],
    ['length', () => client.generateRandom(1.5)],
    ['leafIndex', () => client.getReceipt(undefined)],
    ['since', () => client.getTrail({ since: new Date() })],
    ['withNext', () => client.getPublicKey({ key: 'k', withNext: 'false' })],
    ['accepts', () => client.getPublicKey({ key: 'k', accepts: 'ES256' })],
    ['keys', () => client.watchKeys({ keys: 'k' }).next()],
    ['dnsNames', () => client.signCertificate({ ...KEY, publicKey: 'self', dnsNames: 'a.example' })],
    [
      'value',
      () => client.signCertificate({ ...KEY, publicKey: 'self', subject: [{ type: 'CN', value: 1 }] }),
    ],
    ['publicKey', () => client.signCertificate({ ...KEY, profile: 'p' })],
    ['publicKey', () => client.signCertificate({ ...KEY, publicKey: new Uint8Array() })],
    ['claims', () => client.signJwt({ ...KEY, claims: new Map([['sub', 'a']]) })],
    ['payload', () => client.signDsse({ ...DSSE, payload: Promise.resolve('a') })],
    ['payload.amount', () => client.signJws({ alg: 'ES256' }, { amount: 1n }, { key: 'k' })],
    ['input', () => client.sign(undefined)],
    ['input', () => client.encrypt('text')],
    ['input', () => client.signJwt(undefined)],
    ['options', () => client.listKeys(null)],
    ['keys', () => client.listKeys({ keys: 'a' as never })],
    ['deadlineMs', () => client.sign(SIGN, { deadlineMs: '5s' })],
    ['emergency', () => client.sign(SIGN, { emergency: 'true' })],
    ['signal', () => client.sign(SIGN, { signal: new AbortController() })],
    ['maxInFlight', async () => client.signStream({ maxInFlight: 0 })],
    ['digest', () => client.signStream().sign({ ...KEY, digest: 'AAAA' })],
    ['deadlineMs', () => client.signStream().sign(SIGN, { deadlineMs: Number.NaN })],
    ['target', () => connect({ brokerId: BROKER })],
    ['svid', () => connect({ target: broker.target, brokerId: BROKER, svid: 'svid.pem' })],
  ])('rejects an invalid `%s` argument before connecting to the broker (case %#)', async (name, call) => {
    await expect(call()).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
      performed: 'no',
      message: expect.stringContaining(`\`${name}\``),
    });
    expect(broker.handshakes).toBe(0);
  });

  it('signs a string as UTF-8 in a stream', async () => {
    broker.signStream = (stream) => {
      stream.on('data', ({ requestId, sign }) =>
        stream.write({ requestId, signed: { signature: sign.message, version: 1, log: LOG } }),
      );
      stream.on('end', () => stream.end());
    };
    await using stream = client.signStream();
    const { signature: echoed } = await stream.sign({ ...KEY, message: TEXT });
    expect(Buffer.from(echoed).toString()).toBe(TEXT);
  });
});

describe('passcode recovery', () => {
  const ciphertextOf = (algorithm) => Buffer.from([...Buffer.from('LMc1'), 0, 6, algorithm, 0, 0, 0, 1, 107]);
  const common = { key: 'k', passcode: 'caf\u00e9' };
  const toEscrow = { ...common, secret: 'seed' };
  const input = { ...common, record: Buffer.concat([Buffer.alloc(16), ciphertextOf(3)]) };

  it("`escrow` and `recover` send the passcode's scrypt hash as associated data, the same for composed and decomposed accents", async () => {
    answers('Encrypt', { ciphertext: ciphertextOf(3), version: 1, log: LOG });
    answers('Decrypt', { plaintext: BYTES, version: 1, log: LOG });
    const { record } = await client.escrow(toEscrow);
    const associatedData = scryptSync(input.passcode, record.subarray(0, 16), 32, {
      N: 32768,
      maxmem: 2 ** 26,
    });
    expect(seen).toMatchObject({ associatedData, plaintext: Buffer.from('seed') });
    expect((await client.recover({ key: 'k', record, passcode: 'cafe\u0301' })).secret).toEqual(BYTES);
    expect(seen).toMatchObject({ associatedData, ciphertext: ciphertextOf(3) });
  });

  it('`escrow` returns no record if the broker does not limit guesses for the key', async () => {
    answers('Encrypt', { ciphertext: ciphertextOf(1), version: 1, log: LOG });
    await expect(client.escrow(toEscrow)).rejects.toThrow('set `maxDecryptions`');
  });

  it('`recover` retries an attempt that did not run, but not one that may have used a guess', async () => {
    const outcomes = ['no', 'unknown', 'never sent'];
    broker.answers.set('Decrypt', () => {
      throw refusal('BUSY', outcomes.shift());
    });
    await expect(client.recover(input)).rejects.toMatchObject({ reason: 'BUSY', performed: 'unknown' });
    expect(outcomes).toEqual(['never sent']);
  });

  it('`recover` rejects a truncated record, or an empty or numeric passcode, without calling the broker', async () => {
    const truncated = Array.from({ length: 23 }, (_, end) => ({ record: input.record.subarray(0, end) }));
    for (const bad of [...truncated, { record: 'text' }, { passcode: '' }, { passcode: 1234 }])
      await expect(client.recover({ ...input, ...bad })).rejects.toMatchObject({ reason: 'REQUEST_INVALID' });
  });
});

it.each([
  ['Encrypt', 'encrypt', { algorithm: 'A256GCM', plaintext: BYTES }],
  ['Decrypt', 'decrypt', { ciphertext: BYTES }],
  ['ReEncrypt', 'reEncrypt', { ciphertext: BYTES }],
  ['GenerateDataKey', 'generateDataKey', {}],
])(
  'rejects the result of %s from a broker that ignored the encryption context',
  async (rpc, method, input) => {
    answers(rpc, { version: 1, log: LOG });
    await expect(
      client[method]({ key: 'k', ...input, encryptionContext: { customer: 'acme' } }),
    ).rejects.toThrow('ignored the encryption context');
  },
);

it('rejects an encryption context in a Map, which would be sent as an empty one', async () => {
  const encryptionContext = new Map([['customer', 'acme']]);
  await expect(client.decrypt({ key: 'k', ciphertext: BYTES, encryptionContext })).rejects.toThrow(
    'a plain object of strings',
  );
});
