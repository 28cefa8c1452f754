/** Defines the HSM profile for openCryptoki's software token. */

import { ML_DSA } from '../algorithms.ts';
import type { Profile } from './profile.ts';
import { GENERIC_CODES } from './return-codes.ts';

/** The software token of openCryptoki 3.8 supports only RSA and HMAC, and locks after wrong PINs. */
export const opencryptoki: Profile = {
  name: 'opencryptoki',
  lostDeviceCodes: GENERIC_CODES,
  module: 'openCryptoki 3.8.1, swtok',
  tested: 'run',
  custody: 'software',
  unfit: undefined,
  transport: { kind: 'local', says: 'the local pkcsslotd, through shared memory owned by the group pkcs11' },
  lacks: ['ES256', 'ES384', 'ES512', 'ES256K', 'Ed25519', 'A256GCM', ...ML_DSA],
  makes: ['rsa', 'hmac'],
  refinements: {},
  ambiguousRejections: { A256GCM: [], 'RSA-OAEP-256': ['CKR_FUNCTION_FAILED', 'CKR_GENERAL_ERROR'] },
  login: {
    pin: 'the user PIN, 4 to 8 bytes',
    lockout: 'the third wrong PIN locks it until the SO resets it',
  },
  pinFlagsReliable: true,
  keyWrap: {
    aesKwp: undefined,
    aesKw: undefined,
    oaepHashes: ['sha256', 'sha1'],
    wraps: [],
    // Unwrapped keys are extractable regardless of the template.
    unwraps: [],
    valueLenOnUnwrap: false,
    hidesUnwrappedLength: false,
  },
  omits: ['CKA_COPYABLE', 'CKA_WRAP_WITH_TRUSTED'],
  crossedUsages: false,
  libraryParameters: undefined,
  tokenDirectory: undefined,
  sessions: {
    readOnly: true,
    limit: undefined,
    threads: 'safe',
    says: 'no limit found at 5,000 sessions',
  },
};
