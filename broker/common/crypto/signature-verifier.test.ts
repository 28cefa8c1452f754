import { constants, sign } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { afterAll, describe, expect, it } from 'vitest';
import { SIGNATURE_ALGORITHMS } from '../../../hsm-adapters/algorithms.ts';
import {
  ec,
  flipped,
  hasDigest,
  overDigest,
  PAIRS,
  rsa,
  rsa2048,
  signed,
} from '../../../test/fakes/key-use/verify-inputs.ts';
import { SignatureVerifier, verifySignatureSync } from './signature-verifier.ts';
import type { VerifyInput } from './verify-input.ts';

const verifier = new SignatureVerifier({ threads: 1 });
afterAll(() => verifier.close());
const WITH_DIGEST = SIGNATURE_ALGORITHMS.filter(hasDigest);

describe('message and digest mode', () => {
  it.each(SIGNATURE_ALGORITHMS)(
    '%s: accepts a good signature, rejects any flipped bit',
    async (algorithm) => {
      const good = signed(algorithm, Buffer.from(`message for ${algorithm}`));
      for (const input of hasDigest(algorithm) ? [good, overDigest(good)] : [good]) {
        expect(verifySignatureSync(input)).toBe(true);
        const bits = 8 * input.signature.length;
        const flips = [0, 1, 7, bits >> 2, bits >> 1, bits - 8, bits - 1];
        const bad = [
          ...flips.map((bit) => ({ ...input, signature: flipped(input.signature, bit) })),
          { ...input, data: flipped(input.data, 3) },
        ];
        expect(await Promise.all([input, ...bad].map((each) => verifier.verify(each)))).toEqual([
          true,
          ...bad.map(() => false),
        ]);
      }
    },
  );

  it.each(SIGNATURE_ALGORITHMS)('%s: returns false for signatures of the wrong length', async (algorithm) => {
    const good = signed(algorithm, Buffer.from('lengths'));
    const inputs = hasDigest(algorithm) ? [good, overDigest(good)] : [good];
    for (const input of inputs) {
      const { signature } = input;
      const bad = [
        new Uint8Array(0),
        signature.subarray(1),
        signature.subarray(0, -1),
        Buffer.concat([signature, Buffer.alloc(1)]),
        Buffer.concat([Buffer.alloc(1), signature]),
        new Uint8Array(signature.length),
        new Uint8Array(signature.length).fill(0xff),
        new Uint8Array(10_000),
      ];
      for (const each of bad) expect(verifySignatureSync({ ...input, signature: each })).toBe(false);
    }
  });

  it.each(WITH_DIGEST)('%s: returns false for a digest of the wrong length', (algorithm) => {
    const input = overDigest(signed(algorithm, Buffer.from('lengths')));
    for (const data of [
      input.data.subarray(1),
      Buffer.concat([input.data, Buffer.alloc(1)]),
      new Uint8Array(0),
    ]) {
      expect(verifySignatureSync({ ...input, data })).toBe(false);
    }
  });

  it.each(['RS256', 'PS256'] as const)(
    '%s: accepts a modulus that is not a whole number of octets',
    (algorithm) => {
      const good = signed(algorithm, Buffer.from('odd modulus'), rsa(2050));
      expect(verifySignatureSync(good)).toBe(true);
      expect(verifySignatureSync(overDigest(good))).toBe(true);
    },
  );

  it('returns false for a PSS signature with the wrong salt length, over a message or a digest', () => {
    const data = Buffer.from('salt');
    const signature = sign('sha256', data, {
      key: rsa2048.privateKey,
      padding: constants.RSA_PKCS1_PSS_PADDING,
      saltLength: 20,
    });
    const input: VerifyInput = { ...signed('PS256', data), signature };
    expect(verifySignatureSync(input)).toBe(false);
    expect(verifySignatureSync(overDigest(input))).toBe(false);
  });
});

describe('keys', () => {
  const good = signed('ES256', Buffer.from('keys'));

  it.each([
    ['malformed', good.publicKey.subarray(1)],
    ['empty', new Uint8Array(0)],
    ['followed by other bytes', Buffer.concat([good.publicKey, Buffer.alloc(1)])],
    ['a point off the curve', flipped(good.publicKey, 8 * good.publicKey.length - 1)],
    ['on another curve', PAIRS.ES384.spki],
    ['RSA', rsa2048.spki],
    ['of another kind', PAIRS['ML-DSA-65'].spki],
  ])('ES256 verification rejects a public key that is %s', async (_name, publicKey) => {
    expect(() => verifySignatureSync({ ...good, publicKey })).toThrow(
      expect.objectContaining({ reason: 'key-rejected' }),
    );
    await expect(verifier.verify({ ...good, publicKey })).rejects.toMatchObject({ reason: 'key-rejected' });
    expect(await verifier.verify(good)).toBe(true);
  });

  it.each(['RS256', 'PS256'] as const)('rejects %s with an RSA key under 2048 bits', async (algorithm) => {
    const weak = signed(algorithm, Buffer.from('weak'), rsa(2047));
    await expect(verifier.verify(weak)).rejects.toMatchObject({ reason: 'key-rejected' });
    await expect(verifier.verify(overDigest(weak))).rejects.toMatchObject({ reason: 'key-rejected' });
  });

  it.each(['Ed25519', 'ML-DSA-65'] as const)(
    'reports verification of a %s signature over a precomputed digest as unsupported',
    async (algorithm) => {
      const input = { ...signed(algorithm, Buffer.alloc(64)), content: 'digest' } as const;
      await expect(verifier.verify(input)).rejects.toMatchObject({ reason: 'unsupported' });
    },
  );

  it('verifies with the correct public key when concurrent requests use more keys than the key cache holds', async () => {
    const few = new SignatureVerifier({ threads: 1, maxKeys: 2 });
    try {
      const inputs = Array.from({ length: 5 }, (_, index) =>
        signed('ES256', Buffer.from(`${index}`), ec('P-256')),
      );
      const asked = [0, 1, 2, 0, 3, 4, 4, 1, 0].flatMap((index) => {
        const input = inputs[index]!;
        return [input, { ...input, publicKey: inputs[(index + 1) % 5]!.publicKey }];
      });
      const verdicts = await Promise.all(asked.map((input) => few.verify(input)));
      expect(verdicts).toEqual(asked.map((_, index) => index % 2 === 0));
    } finally {
      await few.close();
    }
  });
});

interface VectorFile {
  readonly testGroups: readonly {
    readonly publicKeyDer: string;
    readonly tests: readonly { tcId: number; comment: string; msg: string; sig: string; result: string }[];
  }[];
}

describe('Wycheproof', () => {
  const folder = new URL('../../../../shared/vectors/wycheproof/', import.meta.url);
  for (const [name, algorithm] of [
    ['ecdsa_secp256r1_sha256_p1363_test.json', 'ES256'],
    ['rsa_pss_2048_sha256_mgf1_32_test.json', 'PS256'],
  ] as const) {
    const file = new URL(name, folder);
    it.skipIf(!existsSync(file))(
      `gives the expected result for every vector in ${name}, as message and as digest (needs ../shared/vectors)`,
      async () => {
        const { testGroups } = JSON.parse(readFileSync(file, 'utf8')) as VectorFile;
        let count = 0;
        for (const group of testGroups) {
          const publicKey = Buffer.from(group.publicKeyDer, 'hex');
          for (const test of group.tests) {
            const input: VerifyInput = {
              algorithm,
              publicKey,
              content: 'message',
              data: Buffer.from(test.msg, 'hex'),
              signature: Buffer.from(test.sig, 'hex'),
            };
            const verdicts = await Promise.all([verifier.verify(input), verifier.verify(overDigest(input))]);
            const expected = test.result === 'valid';
            expect(verdicts, `${test.tcId}: ${test.comment}`).toEqual([expected, expected]);
            count += 1;
          }
        }
        expect(count).toBeGreaterThan(100);
      },
    );
  }
});
