// Each signature here is correct except for one flaw, so that only the check under test can reject it.

import { generateKeyPairSync, hash, sign } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { makePasskey, passkeyAssertion } from '../../../test/fakes/approvals/passkey.ts';
import { sshString } from '../../proto/ssh-format.ts';
import { approvalDigest, JWS_TYPE, SSHSIG_NAMESPACE } from '../request/approval-request.ts';
import { signatureDigest, spkiOf, storedSignature, verifyVote } from './vote-signature.ts';

const DOCUMENT = '{"act":"one"}';
const ed25519 = generateKeyPairSync('ed25519');
const p256 = generateKeyPairSync('ec', { namedCurve: 'P-256' });
const rsa = generateKeyPairSync('rsa', { modulusLength: 2048 });
const jwkOf = ({ publicKey }) => publicKey.export({ format: 'jwk' });
const bytesOf = (pair, member) => Buffer.from(jwkOf(pair)[member], 'base64url');
const encode = (text) => Buffer.from(text).toString('base64url');

describe('SSH signatures', () => {
  const strings = (...parts) => Buffer.concat(parts.map((part) => sshString(part)));
  function mpint(bytes) {
    const digits = bytes.subarray(bytes.findIndex((byte) => byte !== 0));
    return digits[0] < 0x80 ? digits : Buffer.of(0, ...digits);
  }
  const ED25519 = {
    type: 'ssh-ed25519',
    fields: [bytesOf(ed25519, 'x')],
    signer: (data) => sign(null, data, ed25519.privateKey),
  };
  const rsaWith = (algorithm, digest) => ({
    type: 'ssh-rsa',
    fields: [mpint(bytesOf(rsa, 'e')), mpint(bytesOf(rsa, 'n'))],
    algorithm,
    signer: (data) => sign(digest, data, rsa.privateKey),
  });
  const ecdsaWith = (...extra) => ({
    type: 'ecdsa-sha2-nistp256',
    fields: ['nistp256', Buffer.of(4, ...bytesOf(p256, 'x'), ...bytesOf(p256, 'y'))],
    signer(data) {
      const raw = sign('sha256', data, { key: p256.privateKey, dsaEncoding: 'ieee-p1363' });
      return strings(mpint(raw.subarray(0, 32)), mpint(raw.subarray(32)), ...extra);
    },
  });
  const RSA = rsaWith('rsa-sha2-256', 'sha256');

  function verify({
    type,
    fields,
    signer,
    algorithm = type,
    digest = 'sha512',
    reserved = '',
    extra = [],
    end = '-----END SSH SIGNATURE-----',
    comment = 'alice',
  }) {
    const key = strings(type, ...fields);
    const signed = strings(SSHSIG_NAMESPACE, '', digest, hash(digest, DOCUMENT, 'buffer'));
    const inner = strings(algorithm, signer(Buffer.concat([Buffer.from('SSHSIG'), signed])), ...extra);
    const blob = Buffer.concat([
      Buffer.from('SSHSIG\0\0\0\x01'),
      strings(key, SSHSIG_NAMESPACE, reserved, digest, inner),
    ]);
    const signature = `-----BEGIN SSH SIGNATURE-----\n${blob.toString('base64')}\n${end}`;
    const publicKey = `${type} ${key.toString('base64')} ${comment}`;
    return verifyVote({ method: 'sshsig', signature }, { method: 'sshsig', publicKey }, DOCUMENT, undefined);
  }

  test.each([ED25519, RSA, ecdsaWith()])('accepts a flawless $type signature', async (form) => {
    expect(await verify(form)).toEqual({ presence: undefined });
  });

  test.each([
    ['a SHA-1 document digest', { digest: 'sha1' }, /hash other than sha256 or sha512/],
    ['RSA over SHA-1', rsaWith('ssh-rsa', 'sha1'), /hash other than SHA-2/],
    ['another algorithm name', { algorithm: 'ssh-dss' }, /does not match its key/],
    ['data in the reserved field', { reserved: 'x' }, /reserved field/],
    ['data after the Ed25519 signature', { extra: ['x'] }, /trailing/],
    ['data after the RSA signature', { ...RSA, extra: ['x'] }, /trailing/],
    ['a third ECDSA number', ecdsaWith('x'), /trailing/],
    ['another last line', { end: 'END' }, /is not between/],
    ['over 4 KiB', { end: '-----END SSH SIGNATURE-----'.padEnd(4096) }, /too long for a signature/],
    ['an enrolled key over 8 KiB', { comment: 'x'.repeat(8192) }, /too long for a public key/],
  ])('rejects a signature with %s', async (_, flaw, why) => {
    await expect(verify({ ...ED25519, ...flaw })).rejects.toThrow(why);
  });
});

describe('JWS', () => {
  function compact(header = {}, pair = ed25519) {
    const input = `${encode(JSON.stringify({ alg: 'EdDSA', typ: JWS_TYPE, ...header }))}.${encode(DOCUMENT)}`;
    return `${input}.${encode(sign(pair === ed25519 ? null : 'sha256', Buffer.from(input), pair.privateKey))}`;
  }
  const verify = (signature, jwk = jwkOf(ed25519)) =>
    verifyVote(
      { method: 'jws', signature },
      { method: 'jws', publicKey: JSON.stringify(jwk) },
      DOCUMENT,
      undefined,
    );

  test('a stored signature has no payload, and still verifies', async () => {
    const { signature } = storedSignature({ method: 'jws', signature: `${compact()}\n` });
    expect(signature).toMatch(/^[\w-]+\.\.[\w-]+$/);
    expect(await verify(`${signature}\n`, { ...jwkOf(ed25519), alg: 'EdDSA' })).toEqual({
      presence: undefined,
    });
  });

  test.each([
    ['a fourth part', `${compact()}.AAAA`, /not a compact JWS/],
    ['base64 padding', `${compact()}==`, /not a compact JWS/],
    ['no signature', compact().replace(/[^.]+$/, ''), /not a compact JWS/],
    ['no header', compact().replace(/^[^.]+/, ''), /not a compact JWS/],
    ['an unreadable header', compact().replace(/^[^.]+/, 'AAAA'), /not JSON/],
    ['over 40 KiB', compact({ kid: 'x'.repeat(40 * 1024) }), /too long/],
    ['a key in its header', compact({ jwk: jwkOf(ed25519) }), /unsupported header `jwk`/],
    ['the algorithm none', compact({ alg: 'none' }), /unsupported algorithm/],
    ['another type', compact({ typ: 'JWT' }), /`typ` other than/],
  ])('rejects a signature with %s', async (_, signature, why) => {
    await expect(verify(signature)).rejects.toThrow(why);
  });

  test('fails verification for a 1024-bit RSA key', async () => {
    const weak = generateKeyPairSync('rsa', { modulusLength: 1024 });
    expect(await verify(compact({ alg: 'RS256' }, rsa), jwkOf(rsa))).toBeDefined();
    expect(await verify(compact({ alg: 'RS256' }, weak), jwkOf(weak))).toBeUndefined();
  });

  test('fails verification if the key is enrolled for another method', async () => {
    const key = { method: 'sshsig', publicKey: JSON.stringify(jwkOf(ed25519)) };
    expect(
      await verifyVote({ method: 'jws', signature: compact() }, key, DOCUMENT, undefined),
    ).toBeUndefined();
  });
});

describe('passkeys', () => {
  const party = { id: 'example.org', origins: ['https://example.org'] };
  const passkey = makePasskey();
  const assertion = (options = {}, signer = passkey) => ({
    method: 'webauthn',
    ...passkeyAssertion(signer, {
      challenge: approvalDigest(DOCUMENT),
      rpId: party.id,
      origin: party.origins[0],
      ...options,
    }),
  });
  const verify = (signature, method = 'webauthn') =>
    verifyVote(signature, { ...passkey, method }, DOCUMENT, party);

  test('fails verification for another private key, an embedded page or a key of another method', async () => {
    expect(await verify(assertion())).toBeDefined();
    expect(await verify(assertion({}, { ...passkey, keys: p256 }))).toBeUndefined();
    expect(await verify(assertion({ topOrigin: 'https://other.example' }))).toBeUndefined();
    expect(await verify(assertion(), 'jws')).toBeUndefined();
  });

  test.each([
    [{ signature: 'AAA=' }, /not base64url/],
    [{ signature: '+AAA' }, /not base64url/],
    [{ signature: 'A'.repeat(6144) }, /too long/],
    [{ authenticatorData: encode(Buffer.alloc(36)) }, /truncated/],
    [{ clientDataJson: 'AAAA' }, /not JSON/],
  ])('names the flaw of malformed assertion %#', async (flaw, why) => {
    await expect(verify({ ...assertion(), ...flaw })).rejects.toThrow(why);
  });
});

test.each([
  ['webauthn', 'authenticatorData'],
  ['webauthn', 'clientDataJson'],
  ['webauthn', 'signature'],
  ['jws', 'signature'],
])('the audited digest of a %s vote covers its %s', (method, part) => {
  expect(signatureDigest({ method, [part]: 'a' })).not.toBe(signatureDigest({ method, [part]: 'b' }));
});

describe("the public key that is compared with the keys in the broker's tokens", () => {
  const hexOf = (pair, member) => bytesOf(pair, member).toString('hex');
  const cose = (hex) => ({ method: 'webauthn', publicKey: encode(Buffer.from(hex, 'hex')) });
  const p384 = generateKeyPairSync('ec', { namedCurve: 'P-384' });
  const p521 = generateKeyPairSync('ec', { namedCurve: 'P-521' });

  test.each([
    ['a JWK', p256, { method: 'jws', publicKey: JSON.stringify(jwkOf(p256)) }],
    ['an Ed25519 passkey', ed25519, cose(`a301012006215820${hexOf(ed25519, 'x')}`)],
    ['a P-384 passkey', p384, cose(`a401022002215830${hexOf(p384, 'x')}225830${hexOf(p384, 'y')}`)],
    ['a P-521 passkey', p521, cose(`a401022003215842${hexOf(p521, 'x')}225842${hexOf(p521, 'y')}`)],
    ['an RSA passkey', rsa, cose(`a3010320590100${hexOf(rsa, 'n')}2143${hexOf(rsa, 'e')}`)],
  ])('is read from %s', (_, { publicKey }, key) => {
    expect(spkiOf(key)).toEqual(publicKey.export({ type: 'spki', format: 'der' }));
  });

  test('cannot be read from a malformed key', () => {
    expect(() => spkiOf(cose('a0'))).toThrow('not a COSE key');
    expect(() => spkiOf({ method: 'jws', publicKey: '{}' })).toThrow('not a public JWK');
  });
});
