/** Defines the HSM profile for AWS CloudHSM. */

import { ML_DSA } from '../algorithms.ts';
import type { Profile } from './profile.ts';

/**
 * AWS CloudHSM with the PKCS #11 library of Client SDK 5. Based on its user guide (docs.aws.amazon.com/cloudhsm:
 * supported mechanisms, key attributes, known issues, quotas, end-to-end encryption). Not tested against a real
 * cluster.
 *
 * One token is one cluster. All HSMs in the cluster hold the same keys, and the library balances the load.
 */
export const cloudhsm: Profile = {
  name: 'cloudhsm',
  module: 'AWS CloudHSM, Client SDK 5',
  tested: 'untested on hardware',
  usageRecord: 'none',
  custody: 'hardware',
  unfit: undefined,
  transport: {
    kind: 'authenticated and encrypted',
    says: 'TLS to the HSM, which authenticates with the cluster’s certificate',
  },
  lacks: ['Ed25519', ...ML_DSA],
  makes: ['ec', 'rsa', 'aes', 'hmac'],
  refinements: {},
  // The code for a bad tag is not documented. An unlisted one would let bad ciphertexts take the token out of service.
  ambiguousRejections: {
    A256GCM: ['CKR_GENERAL_ERROR', 'CKR_FUNCTION_FAILED'],
    'RSA-OAEP-256': ['CKR_GENERAL_ERROR', 'CKR_FUNCTION_FAILED'],
  },
  login: {
    pin: 'the name and password of a crypto user, as `name:password`',
    lockout: 'not documented: assume one attempt',
  },
  pinFlagsReliable: false,
  keyWrap: {
    // CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD and _NO_PAD.
    aesKwp: 0x8000_216f,
    aesKw: 0x8000_2109,
    oaepHashes: ['sha256', 'sha1'],
    wraps: ['ec', 'rsa', 'aes', 'hmac'],
    unwraps: ['ec', 'rsa', 'aes', 'hmac'],
    valueLenOnUnwrap: false,
    hidesUnwrappedLength: false,
  },
  // CKA_MODIFIABLE must stay at its default, so any holder of the PIN can change a key's usage flags.
  omits: [
    'CKA_COPYABLE',
    'CKA_MODIFIABLE',
    'CKA_SIGN_RECOVER',
    'CKA_VERIFY_RECOVER',
    'CKA_ALWAYS_AUTHENTICATE',
  ],
  crossedUsages: false,
  libraryParameters: undefined,
  tokenDirectory: undefined,
  sessions: {
    readOnly: false,
    limit: undefined,
    threads: 'safe',
    says: 'no documented session limit; at most 900 concurrent clients per cluster',
  },
  privatePublicKeys: true,
  // CKM_CLOUDHSM_AES_GCM.
  gcmMechanism: 0x8000_1087,
  gcmIv: 'prefix',
  maxMessageBytes: 16_224,
  // The library's default log directory.
  host: { directories: [{ path: '/opt/cloudhsm/run', holdsKeys: false }] },
};
