/** Defines the HSM profile for Entrust nShield. */

import { ML_DSA } from '../algorithms.ts';
import type { Profile } from './profile.ts';

/**
 * Based on the public documentation (nshielddocs.entrust.com: the PKCS #11 library's mechanisms, slots and environment
 * variables). Not tested against a real HSM.
 *
 * One token is one Operator Card Set or softcard. The Security World replicates keys among its HSMs, so key wrapping is
 * not used for replication.
 */
export const nshield: Profile = {
  name: 'nshield',
  module: 'Entrust nShield, Security World 13',
  tested: 'untested on hardware',
  usageRecord: 'vendor log',
  custody: 'hardware',
  unfit: undefined,
  transport: {
    kind: 'authenticated and encrypted',
    says: 'the local hardserver, which has an encrypted channel to the enrolled HSMs',
  },
  // HS* requires vendor-defined key types instead of generic secrets.
  lacks: ['HS256', 'HS384', 'HS512', ...ML_DSA],
  makes: ['ec', 'ed25519', 'rsa', 'aes'],
  refinements: {},
  ambiguousRejections: {
    A256GCM: ['CKR_GENERAL_ERROR', 'CKR_FUNCTION_FAILED'],
    'RSA-OAEP-256': ['CKR_GENERAL_ERROR', 'CKR_FUNCTION_FAILED'],
  },
  login: {
    pin: 'the passphrase of the softcard or Operator Card Set; with `preload`, it is not checked',
    lockout: 'not documented: assume one attempt',
  },
  pinFlagsReliable: false,
  keyWrap: {
    aesKwp: 0x210b,
    aesKw: undefined,
    oaepHashes: ['sha256', 'sha1'],
    wraps: [],
    unwraps: ['ec', 'rsa', 'aes'],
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
    threads: 'safe',
    says: 'no documented session limit',
  },
  host: {
    // Each key is an encrypted file here, and is unusable without it.
    directories: [{ path: '/opt/nfast/kmdata/local', holdsKeys: true }],
    // The first shows keys that other processes create. Softcards need the second.
    environment: { CKNFAST_ASSUME_SINGLE_PROCESS: '0', CKNFAST_LOADSHARING: '1' },
    groups: ['nfast'],
  },
};
