/** Defines the HSM profile for SoftHSM 2. */

import { ML_DSA } from '../algorithms.ts';
import type { Profile } from './profile.ts';

/** SoftHSM 2.6.1 has no PIN lockout. It stores keys in files and holds them in the worker's memory. */
export const softhsm2: Profile = {
  name: 'softhsm2',
  lostDeviceCodes: ['CKR_GENERAL_ERROR'],
  module: 'SoftHSM 2.6.1',
  tested: 'run',
  usageRecord: 'none',
  custody: 'software',
  unfit: undefined,
  // Signs with elliptic curves a quarter faster on Node's OpenSSL than on Debian 12's, and both are OpenSSL 3.
  deepBind: false,
  transport: { kind: 'in process', says: 'keys are stored in local files' },
  // OAEP supports only SHA-1. Other hashes return CKR_ARGUMENTS_BAD.
  lacks: ['RSA-OAEP-256', ...ML_DSA],
  makes: ['ec', 'ed25519', 'rsa', 'aes', 'hmac'],
  refinements: {
    // Returned for the wrong unwrapping key or a tampered blob.
    CKR_WRAPPED_KEY_INVALID: 'REQUEST_INVALID',
  },
  ambiguousRejections: { A256GCM: ['CKR_GENERAL_ERROR'], 'RSA-OAEP-256': ['CKR_GENERAL_ERROR'] },
  login: {
    pin: 'the user PIN, 4 to 255 bytes',
    lockout: 'none: wrong PINs set CKF_USER_PIN_COUNT_LOW and nothing else',
  },
  pinFlagsReliable: true,
  keyWrap: {
    // SoftHSM implements RFC 5649 as AES_KEY_WRAP_PAD. The standard number, 0x210b, returns CKR_MECHANISM_INVALID.
    aesKwp: 0x210a,
    aesKw: 0x2109,
    oaepHashes: ['sha1'],
    wraps: ['ec', 'rsa', 'aes', 'hmac'],
    unwraps: ['ec', 'rsa', 'aes', 'hmac'],
    valueLenOnUnwrap: false,
    hidesUnwrappedLength: true,
  },
  omits: [],
  crossedUsages: false,
  searchReadsAll: true,
  libraryParameters: undefined,
  tokenDirectory: {
    variable: 'SOFTHSM2_CONF',
    file: '/etc/softhsm/softhsm2.conf',
    setting: /^\s*directories\.tokendir\s*=\s*(.*\S)/m,
  },
  sessions: {
    readOnly: true,
    limit: undefined,
    threads: 'safe',
    says: 'no limit found at 20,000 sessions',
  },
};
