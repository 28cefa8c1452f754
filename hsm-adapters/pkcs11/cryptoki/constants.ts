/**
 * Defines the PKCS#11 constants (pkcs11t.h of OASIS PKCS#11 v3.1; v3.2 for ML-DSA and validation objects). pkcs11js
 * lacks Edwards curves and ML-DSA, and importing it would make the broker load a native add-on.
 */

export const CKF = {
  /** HW is a mechanism flag and HW_SLOT a slot flag. */
  HW: 0x1,
  HW_SLOT: 0x4,
  TOKEN_PRESENT: 0x1,
  LOGIN_REQUIRED: 0x4,
  RW_SESSION: 0x2,
  SERIAL_SESSION: 0x4,
  OS_LOCKING_OK: 0x2,
  TOKEN_INITIALIZED: 0x400,
  USER_PIN_COUNT_LOW: 0x10000,
  USER_PIN_FINAL_TRY: 0x20000,
  USER_PIN_LOCKED: 0x40000,
} as const;

export const CKU = { SO: 0, USER: 1 } as const;

export const CKO = { CERTIFICATE: 1, PUBLIC_KEY: 2, PRIVATE_KEY: 3, SECRET_KEY: 4, VALIDATION: 0xa } as const;

export const CKK = {
  RSA: 0x0,
  EC: 0x3,
  GENERIC_SECRET: 0x10,
  AES: 0x1f,
  SHA256_HMAC: 0x2b,
  SHA384_HMAC: 0x2c,
  SHA512_HMAC: 0x2d,
  EC_EDWARDS: 0x40,
  ML_DSA: 0x4a,
} as const;

// biome-ignore lint/performance/noBarrelFile: the broker needs this table too, and may not import pkcs11/.
export { CKA } from '../../../broker/base/pkcs11-attributes.ts';

export const CKM = {
  RSA_PKCS_KEY_PAIR_GEN: 0x0,
  RSA_PKCS: 0x1,
  RSA_PKCS_OAEP: 0x9,
  RSA_PKCS_PSS: 0xd,
  ML_DSA_KEY_PAIR_GEN: 0x1c,
  ML_DSA: 0x1d,
  SHA256_RSA_PKCS: 0x40,
  SHA384_RSA_PKCS: 0x41,
  SHA512_RSA_PKCS: 0x42,
  SHA256_RSA_PKCS_PSS: 0x43,
  SHA384_RSA_PKCS_PSS: 0x44,
  SHA512_RSA_PKCS_PSS: 0x45,
  SHA_1: 0x220,
  SHA256: 0x250,
  SHA256_HMAC: 0x251,
  SHA384: 0x260,
  SHA384_HMAC: 0x261,
  SHA512: 0x270,
  SHA512_HMAC: 0x271,
  GENERIC_SECRET_KEY_GEN: 0x350,
  EC_KEY_PAIR_GEN: 0x1040,
  ECDSA: 0x1041,
  ECDSA_SHA256: 0x1044,
  ECDSA_SHA384: 0x1045,
  ECDSA_SHA512: 0x1046,
  EC_EDWARDS_KEY_PAIR_GEN: 0x1055,
  EDDSA: 0x1057,
  AES_KEY_GEN: 0x1080,
  AES_GCM: 0x1087,
  AES_KEY_WRAP: 0x2109,
  /** RFC 5649, standard since PKCS#11 3.0. SoftHSM offers it as AES_KEY_WRAP_PAD (0x210a). */
  AES_KEY_WRAP_KWP: 0x210b,
  AES_KEY_WRAP_PAD: 0x210a,
} as const;

export const CKG = { MGF1_SHA1: 1, MGF1_SHA256: 2, MGF1_SHA384: 3, MGF1_SHA512: 4 } as const;

/** The authority that issued a CKO_VALIDATION object's validation. */
export const CKV_AUTHORITY_TYPE = { NIST_CMVP: 1 } as const;

/** The values of CKA_PARAMETER_SET, such as CKP_ML_DSA_44. */
export const CKP_ML_DSA = { 44: 1, 65: 2, 87: 3 } as const;
