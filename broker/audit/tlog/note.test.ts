import { generateKeyPairSync, hash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { makeLogSigner } from '../../../test/fakes/audit/log-signer.ts';
import { ecdsaFromDer, ecdsaToDer, FACTS } from '../../keys/algorithms.ts';
import { TlogError } from './hash.ts';
import { formatVerifierKey, parseCosignatureKey, parseVerifierKey, verifySignature } from './note.ts';

const TEXT = 'log.example\n1\n';

function vkeyOf(spki: Uint8Array): string {
  return `log.example+${hash('sha256', spki).slice(0, 8)}+${Buffer.from([2, ...spki]).toString('base64')}`;
}

describe('an ECDSA verifier key', () => {
  const signer = makeLogSigner('log.example', 'ES256');
  const key = parseVerifierKey(signer.verifierKey);

  it('is encoded as type 0x02 plus its SubjectPublicKeyInfo, with a key ID that does not depend on the key name', () => {
    expect([signer.verifierKey, formatVerifierKey(key)]).toEqual([
      vkeyOf(key.publicKey),
      vkeyOf(key.publicKey),
    ]);
    expect(() => parseVerifierKey(signer.verifierKey.replace(/\+\w{8}/, '+00000000'))).toThrow(
      'does not match',
    );
    expect(() => parseCosignatureKey(signer.verifierKey)).toThrow('not an Ed25519 cosignature key');
  });

  it('accepts both low-S and high-S signatures, in strict DER only', async () => {
    const der = await signer.sign(Buffer.from(TEXT));
    const raw = ecdsaFromDer(der, 32)!;
    const s = FACTS.ES256.curve!.order - BigInt(`0x${raw.toString('hex', 32)}`);
    const malleated = Buffer.from(raw.toString('hex', 0, 32) + s.toString(16).padStart(64, '0'), 'hex');
    const verifies = (signature: Uint8Array): boolean => verifySignature(TEXT, key, signature);
    expect([der, ecdsaToDer(malleated)].map(verifies)).toEqual([true, true]);
    const longForm = Buffer.from([0x30, 0x81, ...der.subarray(1)]);
    expect(
      [raw, Buffer.from([...der, 0]), longForm, der.subarray(0, -1), Buffer.of(0)].filter(verifies),
    ).toEqual([]);
    expect(verifySignature(`${TEXT}\n`, key, der)).toBe(false);
  });

  const spki = Buffer.from(key.publicKey);
  const p384 = generateKeyPairSync('ec', { namedCurve: 'P-384' }).publicKey;
  const compressedPrefix = Buffer.from('3039301306072a8648ce3d020106082a8648ce3d03010703220002', 'hex');
  it.each([
    ['another curve', p384.export({ format: 'der', type: 'spki' })],
    ['a compressed point', Buffer.concat([compressedPrefix, spki.subarray(27, 59)])],
    ['a trailing byte', Buffer.from([...spki, 0])],
    ['a point off the curve', Buffer.from(spki).fill(1, 27)],
  ])('fails to parse if it is encoded with %s', (_, bytes) => {
    expect(() => parseVerifierKey(vkeyOf(bytes))).toThrow(TlogError);
  });
});
