import { afterEach, describe, expect, it, vi } from 'vitest';
import { connect, LastmileClient } from './client.ts';

const BYTES = Uint8Array.of(1, 2, 3);
const LOG = { origin: 'o', leafIndex: 1 };
const key = 'k';

function clientThat(onUnknownField) {
  const unary = vi.fn(async () => ({
    version: 1,
    log: LOG,
    plaintext: BYTES,
    ciphertext: BYTES,
    valid: true,
  }));
  return { client: new LastmileClient({ unary }, { onUnknownField }), unary };
}

afterEach(() => vi.restoreAllMocks());

it.each([
  ['encrypt', 'plaintext', undefined],
  ['encrypt', 'plaintext', null],
  ['mac', 'message', undefined],
  ['verifyMac', 'message', undefined],
])('`%s` refuses a `%s` that is %s, also without `strict`', async (method, field, value) => {
  const { client, unary } = clientThat('warn');
  await expect(client[method]({ key, [field]: value })).rejects.toMatchObject({
    reason: 'REQUEST_INVALID',
    performed: 'no',
    message: `\`${field}\` is missing`,
  });
  expect(unary).not.toHaveBeenCalled();
  await client[method]({ key, [field]: '' });
  expect(unary).toHaveBeenCalledOnce();
});

it('warns once of an unknown field, without its value, and makes the call', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
  const { client, unary } = clientThat('warn');
  for (const _ of [1, 2]) await client.encrypt({ key, plaintext: 'x', authData: 'secret' });
  expect(warn.mock.calls).toEqual([
    [
      '`encrypt` does not know the field `authData`: did you mean `associatedData`?',
      expect.objectContaining({ code: 'LASTMILE_UNKNOWN_FIELD' }),
    ],
  ]);
  expect(unary).toHaveBeenCalledTimes(2);
});

describe('with `strict`', () => {
  const { client, unary } = clientThat('refuse');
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
    ['`brokerId`?', () => connect({ strict: true, brokerID: 'x' })],
    ['`keyFile`?', () => connect({ strict: true, svid: { keyfile: 'x' } })],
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
    const { client } = clientThat('refuse');
    const encrypted = await client.encrypt({ key, plaintext: 'x', aad: undefined });
    const decrypted = await client.decrypt({ key, ...encrypted });
    await client.encrypt({ key, ...decrypted });
    await client.decrypt({ key, ...(await client.generateDataKey({ key })), ciphertext: BYTES });
    const request = { key, algorithm: 'ES256', message: 'x' };
    await client.verifyMac({ ...request, ...(await client.mac(request)) });
    expect(await client.verify({ ...request, ...(await client.sign(request)) })).toEqual({
      valid: true,
      version: 1,
    });
  });
});
