/** Defines the HSM profile for a module behind p11-kit remoting. */

import { ML_DSA } from '../algorithms.ts';
import type { Profile } from './profile.ts';

/**
 * p11-kit 0.24 proxies another module over a socket. It forwards only some mechanisms and returns CKR_MECHANISM_INVALID
 * for the rest.
 */
export const p11Kit: Profile = {
  name: 'p11-kit',
  lostDeviceCodes: ['CKR_DEVICE_ERROR'],
  module: 'p11-kit-client 0.24.1 in front of SoftHSM 2.6.1',
  tested: 'run',
  custody: 'software',
  unfit: undefined,
  transport: {
    kind: 'unprotected',
    says: 'p11-kit trusts any process that can write to its socket, and sends all data, including the PIN, unencrypted',
  },
  lacks: ['Ed25519', 'A256GCM', 'RSA-OAEP-256', ...ML_DSA],
  makes: ['ec', 'rsa', 'aes', 'hmac'],
  refinements: {},
  ambiguousRejections: { A256GCM: [], 'RSA-OAEP-256': [] },
  login: { pin: 'the user PIN of the proxied token', lockout: 'depends on the proxied token' },
  pinFlagsReliable: true,
  keyWrap: {
    aesKwp: undefined,
    aesKw: undefined,
    oaepHashes: ['sha1'],
    wraps: [],
    unwraps: ['hmac'],
    valueLenOnUnwrap: false,
    hidesUnwrappedLength: true,
  },
  omits: [],
  crossedUsages: false,
  libraryParameters: undefined,
  tokenDirectory: undefined,
  sessions: {
    readOnly: true,
    limit: undefined,
    threads: 'serialised',
    says: 'one connection carries all sessions; requests are pipelined on it',
  },
};
