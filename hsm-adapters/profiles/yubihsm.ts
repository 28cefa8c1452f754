/** Defines the HSM profile for the YubiHSM 2. */

import { ML_DSA } from '../algorithms.ts';
import { generic } from './generic.ts';
import type { Profile } from './profile.ts';
import { GENERIC_CODES } from './return-codes.ts';

/** Based on the module's source (Yubico/yubihsm-shell). Not tested against a real device. */
export const yubihsm: Profile = {
  ...generic,
  name: 'yubihsm',
  lostDeviceCodes: GENERIC_CODES,
  module: 'YubiHSM 2',
  tested: 'untested on hardware',
  usageRecord: 'collected log',
  custody: 'hardware',
  transport: { kind: 'authenticated and encrypted', says: 'an SCP03 session that ends in the device' },
  lacks: ['A256GCM', ...ML_DSA],
  makes: ['ec', 'ed25519', 'rsa', 'hmac'],
  refinements: {
    // A wrong password gives CKR_PIN_INCORRECT, so a login that fails with one of these two can be retried.
    CKR_DEVICE_ERROR: 'TOKEN_UNREACHABLE',
    CKR_FUNCTION_FAILED: 'TOKEN_UNREACHABLE',
    // This refers to the secure channel, never to a caller's ciphertext.
    CKR_ENCRYPTED_DATA_INVALID: 'SESSION_LOST',
  },
  login: {
    pin: 'the id of an authentication key as four hex digits, followed by its password',
    lockout: 'not documented: assume one attempt',
  },
  // Replication needs session keys, which the device does not have.
  keyWrap: { ...generic.keyWrap, aesKwp: undefined, aesKw: undefined, wraps: [], unwraps: [] },
  typedHmacKeys: true,
  templates: [
    // Before 2.7.2, the module generates a wrap key if the template has this flag, even as false.
    { attribute: 'CKA_UNWRAP', value: 'omit', object: 'private', keys: ['rsa'] },
    // The PrintableString `edwards25519`.
    {
      attribute: 'CKA_EC_PARAMS',
      value: 'hex:130c656477617264733235353139',
      object: 'public',
      keys: ['ed25519'],
    },
  ],
  // The module stores any other ID, or a longer label, in a second of the device's 256 objects.
  idBytes: 2,
  maxLabelBytes: 40,
  maxObjects: 256,
  // One command holds 2,048 bytes including its framing. Firmware 2.4 raises that to 3,136.
  maxMessageBytes: 2019,
  sessions: {
    ...generic.sessions,
    threads: 'serialised',
    says: 'one command at a time; more sessions only queue',
  },
};
