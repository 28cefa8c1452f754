/** Defines the HSM profile for Thales Luna Network HSM 7. */

import { ML_DSA } from '../algorithms.ts';
import type { Profile } from './profile.ts';

/**
 * Based on the public documentation (thalesdocs.com/gphsm/luna: partition roles and failed logins, HA performance,
 * mechanisms). Not tested against a real appliance.
 *
 * One token is one partition. A client HA group also appears as one token, but hides its failover from Lastmile.
 * Configure each partition as its own token for better visibility.
 */
export const luna: Profile = {
  name: 'luna',
  module: 'Thales Luna Network HSM 7',
  tested: 'untested on hardware',
  custody: 'hardware',
  unfit: undefined,
  transport: {
    kind: 'authenticated and encrypted',
    says: 'NTLS (mutual TLS) or STC (a secure channel that ends in the partition)',
  },
  // A partition in FIPS mode refuses Ed25519 and generates the GCM IV. docs/hsm/luna.md has the overrides for it.
  lacks: [...ML_DSA],
  makes: ['ec', 'ed25519', 'rsa', 'aes', 'hmac'],
  // CKR_KEY_NOT_ACTIVE: the key has reached its CKA_USAGE_LIMIT. The partition's other keys still work.
  refinements: { '0x80000136': 'KEY_UNUSABLE' },
  // The code for a bad tag is not documented. An unlisted one would let bad ciphertexts take the token out of service.
  ambiguousRejections: {
    A256GCM: ['CKR_GENERAL_ERROR', 'CKR_FUNCTION_FAILED'],
    'RSA-OAEP-256': ['CKR_GENERAL_ERROR', 'CKR_FUNCTION_FAILED'],
  },
  login: {
    pin: 'the password, or the challenge secret, of the partition’s Crypto Officer, or of its Crypto User with `login: crypto-user`',
    lockout:
      'ten consecutive failures lock the Crypto Officer and Crypto User, or fewer if partition policy 20 is lowered',
  },
  // CKU_CRYPTO_USER, also named CKU_LIMITED_USER. CKU_USER is the Crypto Officer.
  cryptoUserType: 0x8000_0001,
  pinFlagsReliable: false,
  keyWrap: {
    // The vendor-defined CKM_AES_KWP and CKM_AES_KW.
    aesKwp: 0x8000_0171,
    aesKw: 0x8000_0170,
    oaepHashes: ['sha256', 'sha1'],
    // A partition in cloning mode cannot wrap private keys. Replicate them with the vendor's cloning tool.
    wraps: ['aes', 'hmac'],
    unwraps: ['ec', 'rsa', 'aes', 'hmac'],
    valueLenOnUnwrap: false,
    hidesUnwrappedLength: false,
  },
  omits: [],
  crossedUsages: false,
  // CKA_USAGE_COUNT, which a key has once CKA_USAGE_LIMIT is set on it. See "Object Usage Count" in the SDK guide.
  usageCounter: 0x8000_0101,
  usageRecord: 'attribute counter',
  libraryParameters: undefined,
  tokenDirectory: undefined,
  sessions: {
    readOnly: true,
    limit: undefined,
    threads: 'safe',
    says: 'an HSM performs best with about 30 concurrent threads',
  },
  host: { groups: ['hsmusers'] },
};
