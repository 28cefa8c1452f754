/** Defines the HSM profile for tpm2-pkcs11. */

import { ML_DSA } from '../algorithms.ts';
import type { Profile } from './profile.ts';
import { GENERIC_CODES } from './return-codes.ts';

/** tpm2-pkcs11 1.9 with a TPM 2.0. Keys never leave the chip. It is slow, and wrong PINs lock the whole TPM. */
export const tpm2: Profile = {
  name: 'tpm2',
  lostDeviceCodes: GENERIC_CODES,
  module: 'tpm2-pkcs11 1.9.0',
  tested: 'run',
  custody: 'unknown',
  unfit: undefined,
  transport: { kind: 'local', says: 'the local TPM, through its resource manager' },
  // RS*: the module signs by decrypting, which needs a key with both usages. PS*: it cannot sign a precomputed digest.
  // ES512: it generates the keys but fails to sign with them.
  lacks: [
    'ES512',
    'ES256K',
    'Ed25519',
    'RS256',
    'RS384',
    'RS512',
    'PS256',
    'PS384',
    'PS512',
    'HS256',
    'HS384',
    'HS512',
    'A256GCM',
    ...ML_DSA,
  ],
  makes: ['ec', 'rsa'],
  refinements: {},
  ambiguousRejections: { A256GCM: [], 'RSA-OAEP-256': ['CKR_GENERAL_ERROR', 'CKR_FUNCTION_FAILED'] },
  login: {
    pin: 'the user PIN',
    lockout:
      'the third failure locks the TPM for all users, until the lockout expires or its owner resets it',
  },
  pinFlagsReliable: false,
  keyWrap: {
    aesKwp: undefined,
    aesKw: undefined,
    oaepHashes: [],
    wraps: [],
    unwraps: [],
    valueLenOnUnwrap: false,
    hidesUnwrappedLength: false,
  },
  omits: [],
  crossedUsages: true,
  libraryParameters: undefined,
  tokenDirectory: undefined,
  sessions: {
    readOnly: true,
    limit: 1024,
    threads: 'serialised',
    says: 'one command at a time; more sessions only queue',
  },
};
