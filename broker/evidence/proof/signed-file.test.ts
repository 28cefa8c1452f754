import { constants, createHash, generateKeyPairSync, sign } from 'node:crypto';
import { expect, it } from 'vitest';
import { ByteSource } from '../../client/envelope/byte-source.ts';
import { verifySignedFile } from './signed-file.ts';

const START = Buffer.alloc(32 << 20);
const FILE = Buffer.concat([START, Buffer.from('end')]);
const PSS = { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: constants.RSA_PSS_SALTLEN_DIGEST };

async function* chunks() {
  yield START;
  yield FILE.subarray(START.length);
}

it.each([
  ['ES256', 'ec', { namedCurve: 'P-256' }, {}],
  ['PS384', 'rsa', { modulusLength: 2048 }, PSS],
])('verifies all of a large file with %s, and not only its start', async (algorithm, type, size, options) => {
  const hash = `sha${algorithm.slice(2)}`;
  const other = generateKeyPairSync(type, size).publicKey;
  const { publicKey, privateKey: key } = generateKeyPairSync(type, size);
  const verify = (signed) =>
    verifySignedFile(new ByteSource(chunks()), sign(hash, signed, { key, ...options }), algorithm, [
      other,
      publicKey,
    ]);
  const { signer, digest, sha256 } = await verify(FILE);
  expect(signer).toBe(publicKey);
  expect([digest, sha256]).toEqual([hash, 'sha256'].map((name) => createHash(name).update(FILE).digest()));
  expect(await verify(START)).toBeUndefined();
});
