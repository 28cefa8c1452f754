/**
 * Validates key names such as `payments/jwt`. A name has at most 128 characters. Its segments are separated by slashes,
 * contain letters, digits, dots, dashes and underscores, and are never `.` or `..`.
 */
export const MAX_KEY_NAME_LENGTH = 128;

/** The broker's own keys, such as the audit log key. Rules cannot name them and workloads cannot use them. */
export const RESERVED_KEY_PREFIX = 'lastmile/';

/** The reserved key that signs renewed workload certificates. */
export const RENEWAL_CA_KEY = 'lastmile/renewal-ca';

const KEY_NAME = /^(?!\.\.?(?:\/|$))[A-Za-z0-9._-]+(?:\/(?!\.\.?(?:\/|$))[A-Za-z0-9._-]+)*$/;

export function isKeyName(name: string): boolean {
  return name.length <= MAX_KEY_NAME_LENGTH && KEY_NAME.test(name);
}

export function isReservedKeyName(name: string): boolean {
  return name === 'lastmile' || name.startsWith(RESERVED_KEY_PREFIX);
}

/** `logKey` is the broker's `audit.key`. If that has the renewal CA's name, the broker has no renewal CA. */
export function isRenewalCaName(name: string, logKey: string | undefined): boolean {
  return name === RENEWAL_CA_KEY && name !== logKey;
}

/** True for the reserved keys that can sign the audit log, and therefore have their own lifecycle. */
export function isLogKeyName(name: string, logKey: string | undefined): boolean {
  return isReservedKeyName(name) && !isRenewalCaName(name, logKey);
}
