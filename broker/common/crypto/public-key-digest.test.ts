import { generateKeyPairSync, hash } from 'node:crypto';
import { expect, it } from 'vitest';
import { publicKeySha256 } from './public-key-digest.ts';

it.for(['P-256', 'P-224', 'brainpoolP256r1'])(
  'hashes the SubjectPublicKeyInfo of a key on %s',
  (namedCurve) => {
    const { publicKey } = generateKeyPairSync('ec', { namedCurve });
    expect(publicKeySha256(publicKey)).toBe(
      hash('sha256', publicKey.export({ type: 'spki', format: 'der' })),
    );
  },
);
