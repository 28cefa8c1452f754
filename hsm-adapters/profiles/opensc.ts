/** Defines the HSM profile for OpenSC with a SmartCard-HSM, such as the Nitrokey HSM 2. */

import { ML_DSA } from '../algorithms.ts';
import { generic } from './generic.ts';
import type { Profile } from './profile.ts';
import { GENERIC_CODES } from './return-codes.ts';

/**
 * Based on the module's source (OpenSC/OpenSC). Not tested against a real card. Custody is unknown, because the same
 * module serves virtual cards.
 */
export const opensc: Profile = {
  ...generic,
  name: 'opensc',
  usageRecord: 'none',
  lostDeviceCodes: GENERIC_CODES,
  module: 'OpenSC with a SmartCard-HSM or Nitrokey HSM 2',
  tested: 'untested on hardware',
  transport: { kind: 'local', says: 'a card reader on this machine, through pcscd' },
  lacks: ['Ed25519', 'HS256', 'HS384', 'HS512', 'A256GCM', ...ML_DSA],
  makes: ['ec', 'rsa'],
  login: { pin: 'the user PIN', lockout: 'set when the card is initialised: 3 attempts by default' },
  // Replication needs session keys, which the card does not have.
  keyWrap: { ...generic.keyWrap, aesKwp: undefined, aesKw: undefined, wraps: [], unwraps: [] },
  // The module ignores both in templates.
  omits: ['CKA_COPYABLE', 'CKA_MODIFIABLE'],
  notSensitiveAdvice:
    'OpenSC before 0.24 reports every new key as not sensitive: upgrade OpenSC, or create the key with pkcs11-tool and import it',
  // The card has one login, which ends when any process logs out.
  sharedLogin: true,
  // PKCS #15 labels have 255 bytes, including a terminator.
  maxLabelBytes: 254,
  // The module lists at most 128 objects.
  maxObjects: 64,
  sessions: {
    ...generic.sessions,
    threads: 'serialised',
    says: 'one command at a time; more sessions only queue',
  },
};
