/** Defines the fallback HSM profile for modules that have no profile of their own. */

import type { Profile } from './profile.ts';

/** Assumes that the module follows the standard, and nothing more. */
export const generic: Profile = {
  name: 'generic',
  module: 'any module of PKCS#11 2.40 or later',
  tested: 'unknown module',
  custody: 'unknown',
  unfit: undefined,
  transport: { kind: 'unknown', says: 'the module’s connection to its keys is unknown' },
  lacks: [],
  makes: ['ec', 'ed25519', 'ml-dsa', 'rsa', 'aes', 'hmac'],
  refinements: {},
  // Some modules return these generic codes for a bad ciphertext, which must not count against the token.
  ambiguousRejections: {
    A256GCM: ['CKR_GENERAL_ERROR', 'CKR_FUNCTION_FAILED'],
    'RSA-OAEP-256': ['CKR_GENERAL_ERROR', 'CKR_FUNCTION_FAILED'],
  },
  login: { pin: 'the user PIN', lockout: 'unknown: assume one attempt' },
  pinFlagsReliable: false,
  keyWrap: {
    aesKwp: 0x210b,
    aesKw: 0x2109,
    oaepHashes: ['sha256', 'sha1'],
    wraps: ['ec', 'ed25519', 'rsa', 'aes', 'hmac'],
    unwraps: ['ec', 'ed25519', 'rsa', 'aes', 'hmac'],
    valueLenOnUnwrap: false,
    hidesUnwrappedLength: false,
  },
  omits: [],
  crossedUsages: false,
  libraryParameters: undefined,
  tokenDirectory: undefined,
  sessions: {
    readOnly: true,
    limit: undefined,
    threads: 'unknown',
    says: 'the limit that the token reports applies',
  },
};
