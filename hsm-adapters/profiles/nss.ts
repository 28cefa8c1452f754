/** Defines the HSM profile for NSS softokn. */

import { ML_DSA } from '../algorithms.ts';
import type { Profile } from './profile.ts';
import { GENERIC_CODES } from './return-codes.ts';

/**
 * NSS softokn 3.87 is Firefox's software token, which stores keys in its own database. Use it only for development and
 * tests.
 */
export const nss: Profile = {
  name: 'nss',
  lostDeviceCodes: GENERIC_CODES,
  module: 'NSS softokn 3.87',
  tested: 'run',
  custody: 'software',
  unfit: 'NSS wraps even non-extractable keys, so any user of a key can export it',
  transport: { kind: 'in process', says: 'keys are stored in a local database' },
  lacks: ['ES256K', 'Ed25519', ...ML_DSA],
  makes: ['ec', 'rsa', 'aes', 'hmac'],
  refinements: {},
  ambiguousRejections: { A256GCM: [], 'RSA-OAEP-256': ['CKR_ARGUMENTS_BAD'] },
  login: { pin: 'the password of the database', lockout: 'none' },
  pinFlagsReliable: false,
  keyWrap: {
    aesKwp: 0x210b,
    aesKw: 0x2109,
    oaepHashes: ['sha256', 'sha1'],
    // Unwrapping an EC key requires an NSS-specific attribute. Unwrapped RSA keys get usage flags that were not
    // requested.
    wraps: ['aes', 'hmac'],
    unwraps: ['aes', 'hmac'],
    valueLenOnUnwrap: false,
    hidesUnwrappedLength: false,
  },
  omits: ['CKA_COPYABLE', 'CKA_LOCAL'],
  crossedUsages: false,
  // Newer versions read this variable themselves. Version 3.87 needs its value passed to C_Initialize.
  libraryParameters: 'NSS_LIB_PARAMS',
  tokenDirectory: undefined,
  sessions: {
    readOnly: true,
    limit: undefined,
    threads: 'safe',
    says: 'no limit found at 5,000 sessions',
  },
};
