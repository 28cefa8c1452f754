/** Defines the HSM profile for Nitrokey NetHSM. */

import { ML_DSA } from '../algorithms.ts';
import { generic } from './generic.ts';
import type { Profile } from './profile.ts';
import { GENERIC_CODES } from './return-codes.ts';

/**
 * Based on the module's source (Nitrokey/nethsm-pkcs11). Not tested against a real device. Custody is unknown, because the
 * same module serves the vendor's software container.
 */
export const nethsm: Profile = {
  ...generic,
  name: 'nethsm',
  lostDeviceCodes: GENERIC_CODES,
  module: 'Nitrokey NetHSM',
  tested: 'untested on hardware',
  usageRecord: 'api counter',
  transport: { kind: 'authenticated and encrypted', says: 'HTTPS, unless danger_insecure_cert is set' },
  lacks: ['HS256', 'HS384', 'HS512', 'A256GCM', ...ML_DSA],
  // A generated RSA key can both sign and decrypt, whatever the template says.
  makes: ['ec', 'ed25519'],
  loginPerSession: true,
  // C_Login returns this for every failed request: a wrong passphrase, a rate limit, or an unreadable database.
  refinements: { CKR_USER_TYPE_INVALID: 'TOKEN_LOGIN_BLOCKED' },
  login: {
    pin: 'the passphrase of the Operator',
    lockout: 'none: a failed login bars that user at that address for a second',
    modelWithoutLockout: 'NetHSM',
  },
  keyWrap: { ...generic.keyWrap, aesKwp: undefined, aesKw: undefined, wraps: [], unwraps: [] },
  // CKA_LOCAL is false even for generated keys.
  omits: ['CKA_COPYABLE', 'CKA_LOCAL'],
  usageFromMechanisms: true,
  // Module 2 discards a label, and reports the ID instead. Module 3 sends it, which only software 5 accepts.
  templates: [{ attribute: 'CKA_LABEL', value: 'omit' }],
  idIsDefaultLabel: true,
  // Every version of the module and of the device accepts a search for these forms.
  idFormat: 'alphanumeric',
  labelFormat: 'alphanumeric',
  maxLabelBytes: 32,
  sessions: {
    ...generic.sessions,
    threads: 'safe',
    says: 'set max_idle_connections to the number of sessions',
  },
};
