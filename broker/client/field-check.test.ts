import { describe, expect, it, vi } from 'vitest';
import { messageType } from '../proto/codec.ts';
import { connect, LastmileClient } from './client.ts';
import { checkFields } from './field-check.ts';

const BYTES = Uint8Array.of(1, 2, 3);
const LOG = { origin: 'o', leafIndex: 1 };
const key = 'k';

function fakeClient() {
  const unary = vi.fn(async () => ({
    version: 1,
    log: LOG,
    plaintext: BYTES,
    ciphertext: BYTES,
    valid: true,
  }));
  return { client: new LastmileClient({ unary }), unary };
}

it.each([
  ['encrypt', 'plaintext', undefined],
  ['encrypt', 'plaintext', null],
  ['mac', 'message', undefined],
  ['verifyMac', 'message', undefined],
])('`%s` refuses a `%s` that is %s', async (method, field, value) => {
  const { client, unary } = fakeClient();
  await expect(client[method]({ key, [field]: value })).rejects.toMatchObject({
    reason: 'REQUEST_INVALID',
    performed: 'no',
    message: `\`${field}\` is missing`,
  });
  expect(unary).not.toHaveBeenCalled();
  await client[method]({ key, [field]: '' });
  expect(unary).toHaveBeenCalledOnce();
});

describe('the check of fields', () => {
  const { client, unary } = fakeClient();
  const odd = { odd: 1 };

  it.each([
    ['`plaintext`?', () => client.encrypt({ key, plainText: 'x' })],
    ['`associatedData`?', () => client.encrypt({ key, plaintext: 'x', aad: 'row' })],
    ['`associatedData`?', () => client.decrypt({ key, associated_data: 'row' })],
    ['`encryptionContext`, or `context` in the second', () => client.decrypt({ key, context: { a: 'b' } })],
    ['`message`?', () => client.mac({ key, data: 'x' })],
    ['`algorithm`?', () => client.sign({ key, message: 'x', algoritm: 'ES256' })],
    ['`requestId` in the second argument', () => client.sign({ key, message: 'x', requestId: 'r' })],
    ['`deadlineMs`?', () => client.sign({ key, message: 'x' }, { timeout: 1 })],
    ['`associatedData` in the first', () => client.encrypt({ key, plaintext: 'x' }, { associatedData: 'a' })],
    ['`decrypt.raw` does not know the field `nonce`', () => client.decrypt({ key, raw: { nonce: BYTES } })],
    ['`dnsNames`', () => client.signCertificate({ key, csr: BYTES, dnsNames: ['a.example'] })],
    ['`value`?', () => client.signCertificate({ key, publicKey: 'self', subject: [{ valu: 'a' }] })],
    ['`kid`', () => client.signJwt({ key, claims: {}, kid: 'mine' })],
    ['`constructor`', () => client.mac({ key, message: 'x', constructor: 1 })],
    ['`odd`', () => client.signStream().sign({ key, message: 'x', ...odd })],
    ['`version`?', () => client.verify({ key, message: 'x', keyVersion: 9 })],
    ['`associatedData`?', () => client.seal(Object.assign(Object.create({ aad: 'row' }), { key }))],
    ['`artefact`?', () => client.sign({ key, message: 'x' }, { context: { artifact: 'a' } })],
    ['`artefact`?', () => connect({ context: { artifact: 'a' } })],
    ['`brokerId`?', () => connect({ brokerID: 'x' })],
    ['`keyFile`?', () => connect({ strict: false, svid: { keyfile: 'x' } })],
  ])('refuses an unknown field and names %s (case %#)', async (text, call) => {
    await expect(call()).rejects.toMatchObject({
      reason: 'REQUEST_INVALID',
      performed: 'no',
      message: expect.stringContaining(text),
    });
  });

  const ARGUMENTS = {
    call: [
      ['Sign', odd],
      ['Sign', {}, odd],
    ],
    generateRandom: [[1, odd]],
    getReceipt: [[1, odd]],
    withdrawApproval: [['id', odd]],
    signJws: [[{ alg: 'ES256' }, 'x', odd]],
  };
  const methods = Object.getOwnPropertyNames(LastmileClient.prototype).filter(
    (name) => !['constructor', 'svid', 'close'].includes(name),
  );

  it.each(methods)('`%s` checks each of its objects', async (name) => {
    const takesInput = /^\D+\((input|query),/.test(String(client[name]).replace(/\s/g, ''));
    for (const args of ARGUMENTS[name] ?? (takesInput ? [[odd], [{}, odd]] : [[odd]])) {
      const call = async () => (await client[name](...args)).next();
      await expect(call()).rejects.toThrow('does not know the field `odd`');
    }
    expect(unary).not.toHaveBeenCalled();
  });

  it('accepts a spread result, and a field that is undefined', async () => {
    const { client } = fakeClient();
    const encrypted = await client.encrypt({ key, plaintext: 'x', aad: undefined });
    const decrypted = await client.decrypt({ key, ...encrypted });
    await client.encrypt({ key, ...decrypted });
    await client.decrypt({ key, ...(await client.generateDataKey({ key })), ciphertext: BYTES });
    const request = { key, algorithm: 'ES256', message: 'x' };
    await client.verifyMac({ ...request, ...(await client.mac(request)) });
    await client.sign({ ...request, ...(await client.claimKey({ pool: 'p', algorithm: 'ES256' })) });
    await client.mac({ ...request, ...(await client.signJwt({ key, claims: {} })) });
    await client.call('Verify', { ...request, signature: BYTES, version: 1, log: LOG });
    expect(await client.verify({ ...request, ...(await client.sign(request)) })).toEqual({
      valid: true,
      version: 1,
    });
  });
});

it("accepts a protobufjs message's own machinery, but no other inherited field", () => {
  const argument = { fields: { key: true } } as const;
  const message = messageType('lastmile.v1.ListKeysRequest').create({ keys: ['a'] });
  expect(() => checkFields('call', message, { fields: { keys: true } })).not.toThrow();
  expect(() => checkFields('seal', Object.create({ aad: 'row' }), argument)).toThrow('`aad`');
  expect(() => checkFields('seal', { aad: () => 'row' }, argument)).toThrow('`aad`');
});
