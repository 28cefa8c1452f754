/** Classifies the algorithms of keys and of certificates' signatures for a CBOM. */

import type { AlgorithmWith } from '../../../base/algorithms.ts';

const PKCS1 = '1.2.840.113549.1.1';
const NIST = '2.16.840.1.101.3.4';

const ML_DSA_OIDS: Readonly<Record<AlgorithmWith<{ scheme: 'ml-dsa' }>, string>> = {
  'ML-DSA-44': `${NIST}.3.17`,
  'ML-DSA-65': `${NIST}.3.18`,
  'ML-DSA-87': `${NIST}.3.19`,
};

/** Matches a PKCS#11 key type. */
const PRIMITIVES: readonly (readonly [RegExp, string])[] = [
  [/^RSA$/, 'pke'],
  [/^(EC|EC_EDWARDS|GOSTR3410|X\.509|.*DSA)$/, 'signature'],
  [/^(.*DH|EC_MONTGOMERY)$/, 'key-agree'],
  [/^ML_KEM$/, 'kem'],
  [/^(AES.*|DES\d?|RC2|.*FISH|CAMELLIA|ARIA|SEED|GOST28147)$/, 'block-cipher'],
  [/^(RC4|CHACHA20)$/, 'stream-cipher'],
  [/^(.*_HMAC|GENERIC_SECRET|POLY1305|HOTP|SECURID)$/, 'mac'],
  [/^HKDF$/, 'kdf'],
];

/** By the inventory's name for an algorithm, or else by key type. Hex is the CKA_EC_PARAMS of an unsupported curve. */
const OIDS: ReadonlyMap<string, string> = new Map(
  Object.entries({
    RSA: `${PKCS1}.1`,
    EC: '1.2.840.10045.2.1',
    DSA: '1.2.840.10040.4.1',
    GOSTR3410: '1.2.643.2.2.19',
    DH: '1.2.840.113549.1.3.1',
    X9_42_DH: '1.2.840.10046.2.1',
    'EC-MONTGOMERY-06032b656e': '1.3.101.110',
    'EC-MONTGOMERY-06032b656f': '1.3.101.111',
    Ed25519: '1.3.101.112',
    ED25519: '1.3.101.112',
    'EC-EDWARDS-06032b6571': '1.3.101.113',
    ...ML_DSA_OIDS,
    AES: `${NIST}.1`,
    DES: '1.3.14.3.2.7',
    DES3: '1.2.840.113549.3.7',
    RC4: '1.2.840.113549.3.4',
    SHA_1_HMAC: '1.2.840.113549.2.7',
    SHA256_HMAC: '1.2.840.113549.2.9',
    SHA384_HMAC: '1.2.840.113549.2.10',
    SHA512_HMAC: '1.2.840.113549.2.11',
    sha1WithRSAEncryption: `${PKCS1}.5`,
    sha256WithRSAEncryption: `${PKCS1}.11`,
    sha384WithRSAEncryption: `${PKCS1}.12`,
    sha512WithRSAEncryption: `${PKCS1}.13`,
    rsassaPss: `${PKCS1}.10`,
    'ecdsa-with-SHA256': '1.2.840.10045.4.3.2',
    'ecdsa-with-SHA384': '1.2.840.10045.4.3.3',
    'ecdsa-with-SHA512': '1.2.840.10045.4.3.4',
  }),
);

export function classify(name: string, keyType: string): { primitive: string; oid: string | undefined } {
  return {
    primitive: PRIMITIVES.find(([pattern]) => pattern.test(keyType))?.[1] ?? 'unknown',
    oid: OIDS.get(name) ?? OIDS.get(keyType),
  };
}
