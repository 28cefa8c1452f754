/** Defines the HSM profile for Google Cloud KMS. */

import { ML_DSA } from '../algorithms.ts';
import { generic } from './generic.ts';
import type { Profile } from './profile.ts';

/**
 * Based on the source and user guide of libkmsp11 (GoogleCloudPlatform/kms-integrations). Not tested against the service.
 * One token is one key ring. Custody is unknown, because the library can be configured to serve software keys.
 */
export const kmsp11: Profile = {
  ...generic,
  name: 'kmsp11',
  module: 'Google Cloud KMS, libkmsp11',
  tested: 'untested on hardware',
  usageRecord: 'vendor log',
  transport: { kind: 'authenticated and encrypted', says: 'TLS to Cloud KMS, with a service account' },
  lacks: ['ES512', 'ES256K', 'Ed25519', 'RS384', 'PS384', ...ML_DSA],
  // Generation accepts only a label and vendor attributes. Create keys in Cloud KMS and import them.
  makes: [],
  // C_GenerateRandom is a billed remote call that needs its own permission.
  probe: 'token-info',
  // The library ignores the PIN, so a login that fails with one of these can be retried.
  refinements: {
    CKR_DEVICE_ERROR: 'TOKEN_UNREACHABLE',
    CKR_FUNCTION_FAILED: 'TOKEN_UNREACHABLE',
    CKR_GENERAL_ERROR: 'TOKEN_UNREACHABLE',
  },
  login: { pin: 'any text: the library ignores the PIN', lockout: 'none', isIgnored: true },
  keyWrap: { ...generic.keyWrap, aesKwp: undefined, aesKw: undefined, wraps: [], unwraps: [] },
  // CKM_CLOUDKMS_AES_GCM.
  gcmMechanism: 0x8001_e101,
  gcmIv: 'parameter',
  maxMessageBytes: 65_536,
  sessions: { ...generic.sessions, threads: 'safe', says: 'no session limit; the project’s quotas apply' },
};
