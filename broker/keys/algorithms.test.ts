import { generateKeyPairSync, sign, verify } from 'node:crypto';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { ALGORITHMS, parseAlgorithm, specFor } from '../../hsm-adapters/algorithms.ts';
import { ecdsaFromDer, ecdsaToDer, FACTS, normaliseEcdsa } from './algorithms.ts';

const CURVES = [
  ['ES256', 'P-256'],
  ['ES384', 'P-384'],
  ['ES512', 'P-521'],
  ['ES256K', 'secp256k1'],
] as const;

const factsOf = (algorithm: (typeof CURVES)[number][0]) => FACTS[algorithm].curve!;

/** Generates r or s as bytes, biased towards leading zeros and boundary values. */
const number = (bytes: number) =>
  fc.oneof(
    fc.uint8Array({ minLength: bytes, maxLength: bytes }),
    fc
      .integer({ min: 0, max: bytes })
      .chain((zeros) =>
        fc
          .uint8Array({ minLength: bytes - zeros, maxLength: bytes - zeros })
          .map((rest) => new Uint8Array([...new Uint8Array(zeros), ...rest])),
      ),
    fc.constantFrom(0x00, 0x01, 0x7f, 0x80, 0xff).map((byte) => new Uint8Array(bytes).fill(byte)),
  );

const rawSignature = (bytes: number) =>
  fc.tuple(number(bytes), number(bytes)).map(([r, s]) => new Uint8Array([...r, ...s]));

describe('algorithm names', () => {
  it('parses every adapter algorithm by its JOSE name, and EdDSA as an alias of Ed25519', () => {
    for (const algorithm of ALGORITHMS) expect(parseAlgorithm(algorithm)).toBe(algorithm);
    expect(parseAlgorithm('EdDSA')).toBe('Ed25519');
  });

  it.each(['', 'es256', 'ES256 ', 'none', 'HS1', 'RSA1_5', 'constructor', '__proto__', 'toString'])(
    'rejects the name %j',
    (name) => {
      expect(parseAlgorithm(name)).toBeUndefined();
    },
  );

  it('maps each algorithm to its key specification', () => {
    expect(specFor('ES384', 0)).toEqual({ type: 'ec', curve: 'P-384' });
    expect(specFor('HS512', 0)).toEqual({ type: 'hmac', bytes: 64 });
    expect(specFor('PS256', 3072)).toEqual({ type: 'rsa', modulusBits: 3072 });
    expect(specFor('A256GCM', 0)).toEqual({ type: 'aes', bytes: 32 });
  });
});

describe.each(CURVES)('ECDSA signature encoding for the algorithm %s', (algorithm, namedCurve) => {
  const curve = factsOf(algorithm);

  it('converts any raw ECDSA signature to DER and back unchanged', async () => {
    await fc.assert(
      fc.property(rawSignature(curve.bytes), (raw) => {
        expect(ecdsaFromDer(ecdsaToDer(raw), curve.bytes)).toEqual(Buffer.from(raw));
      }),
    );
  });

  it('converts ECDSA signatures between raw and DER form exactly as OpenSSL encodes them', () => {
    const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve });
    const message = Buffer.from('a message');
    const hash = FACTS[algorithm].hash!;
    for (let i = 0; i < 24; i++) {
      const der = sign(hash, message, { key: privateKey, dsaEncoding: 'der' });
      const raw = ecdsaFromDer(der, curve.bytes)!;
      expect(verify(hash, message, { key: publicKey, dsaEncoding: 'ieee-p1363' }, raw)).toBe(true);
      expect(ecdsaToDer(raw)).toEqual(der);
    }
  });

  it('parses an ECDSA signature only if its DER encoding is canonical', async () => {
    const der = rawSignature(curve.bytes).map((raw) => ecdsaToDer(raw));
    await fc.assert(
      fc.property(der, fc.nat(), fc.integer({ min: 1, max: 255 }), (good, position, change) => {
        const bad = Buffer.from(good);
        bad[position % bad.length]! ^= change;
        const read = ecdsaFromDer(bad, curve.bytes);
        if (read !== undefined) expect(ecdsaToDer(read)).toEqual(bad);
      }),
    );
  });

  it('rejects truncated DER and trailing bytes', async () => {
    await fc.assert(
      fc.property(rawSignature(curve.bytes), fc.nat(), (raw, position) => {
        const der = ecdsaToDer(raw);
        const at = position % der.length;
        expect(ecdsaFromDer(Buffer.concat([der, Buffer.from([0])]), curve.bytes)).toBeUndefined();
        expect(ecdsaFromDer(der.subarray(0, at), curve.bytes)).toBeUndefined();
      }),
    );
  });

  it("normalises a signature's high-s and low-s forms to the same valid low-s signature, with r unchanged", () => {
    const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve });
    const message = Buffer.from('a message');
    const hash = FACTS[algorithm].hash!;
    let flippedOnes = 0;
    for (let i = 0; i < 24; i++) {
      const raw = sign(hash, message, { key: privateKey, dsaEncoding: 'ieee-p1363' });
      const normal = Buffer.from(normaliseEcdsa(raw, curve));
      expect(normal).toHaveLength(curve.bytes * 2);
      expect(normal.subarray(0, curve.bytes)).toEqual(raw.subarray(0, curve.bytes));
      expect(verify(hash, message, { key: publicKey, dsaEncoding: 'ieee-p1363' }, normal)).toBe(true);
      const s = BigInt(`0x${normal.toString('hex', curve.bytes)}`);
      expect(s <= curve.order / 2n).toBe(true);
      expect(Buffer.from(normaliseEcdsa(otherForm(raw, curve), curve))).toEqual(normal);
      if (!normal.equals(raw)) flippedOnes++;
    }
    expect(flippedOnes).toBeGreaterThan(0);
  });

  it.each([
    ['half the order', 0n, true],
    ['one above half the order', 1n, false],
  ])(
    'ECDSA low-s normalisation changes a signature only if s exceeds half the curve order (s is %s)',
    (_what, above, isLow) => {
      const s = curve.order / 2n + above;
      const raw = Buffer.concat([Buffer.alloc(curve.bytes, 1), bytesOf(s, curve.bytes)]);
      expect(Buffer.from(normaliseEcdsa(raw, curve)).equals(raw)).toBe(isLow);
    },
  );
});

describe('strict DER of ECDSA', () => {
  const good = ecdsaToDer(new Uint8Array([...new Uint8Array(31), 5, ...new Uint8Array(31), 6]));

  it.each([
    ['empty input', ''],
    ['only a header', '3000'],
    ['no second number', '3003020105'],
    ['a third number', '3009020105020106020107'],
    ['trailing bytes', '300602010502010600'],
    ['trailing bytes inside the sequence', '30070201050201060000'],
    ['an indefinite length', '30800201050201060000'],
    ['a long form for a short length', '308106020105020106'],
    ['a two-byte long form for a short length', '30820006020105020106'],
    ['a redundant leading zero', '300702020005020106'],
    ['a negative r', '3006020185020106'],
    ['a negative s', '3006020105020186'],
    ['an empty number', '30050200020106'],
    ['another tag than SEQUENCE', '3106020105020106'],
    ['another tag than INTEGER', '3006030105020106'],
    ['a length beyond the end', '3006020105020206'],
  ])('refuses %s', (_what, hex) => {
    expect(good.toString('hex')).toBe('3006020105020106');
    expect(ecdsaFromDer(Buffer.from(hex, 'hex'), 32)).toBeUndefined();
  });

  it('refuses numbers that do not fit the curve', () => {
    const wide = ecdsaToDer(new Uint8Array(96).fill(0x11));
    expect(ecdsaFromDer(wide, 48)).toBeDefined();
    expect(ecdsaFromDer(wide, 32)).toBeUndefined();
    const byOne = ecdsaToDer(new Uint8Array(66).fill(0x11));
    expect(ecdsaFromDer(byOne, 32)).toBeUndefined();
  });
});

function bytesOf(value: bigint, bytes: number): Buffer {
  return Buffer.from(value.toString(16).padStart(bytes * 2, '0'), 'hex');
}

/** Returns the malleated signature r‖n−s, which needs no key to compute. */
function otherForm(raw: Buffer, curve: { readonly order: bigint; readonly bytes: number }): Buffer {
  const s = BigInt(`0x${raw.toString('hex', curve.bytes)}`);
  return Buffer.concat([raw.subarray(0, curve.bytes), bytesOf(curve.order - s, curve.bytes)]);
}
