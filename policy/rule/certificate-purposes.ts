/** Says which checks follow from a certificate profile's usages. Issuance applies them, and the diff reports their loss. */

import { ML_DSA } from '../../hsm-adapters/algorithms.ts';

/** The values of `request.x509.publicKey.type`. */
export const SUBJECT_KEY_TYPES = ['RSA', 'P-256', 'P-384', 'P-521', 'Ed25519', ...ML_DSA] as const;
export type SubjectKeyType = (typeof SUBJECT_KEY_TYPES)[number];

export function isMlDsaKeyType(type: string): boolean {
  return ML_DSA.some((name) => name === type);
}

/** serverAuth (RFC 5280), and the old Server Gated Crypto OIDs that OpenSSL still treats as serverAuth. */
const SERVER_AUTH: ReadonlySet<string> = new Set([
  'serverAuth',
  '1.3.6.1.5.5.7.3.1',
  '1.3.6.1.4.1.311.10.3.3',
  '2.16.840.1.113730.4.1',
]);

/** The key usages that only some key types support (RFC 3279, section 2.3; RFC 8410 and RFC 9881, section 5). */
export const UNSUITED_KEY_TYPES: ReadonlyMap<string, (type: string) => boolean> = new Map([
  ['keyEncipherment', (type: string) => type !== 'RSA'],
  ['dataEncipherment', (type: string) => type !== 'RSA'],
  ['keyAgreement', (type: string) => type === 'RSA' || type === 'Ed25519' || isMlDsaKeyType(type)],
]);

/** Takes names or OIDs. A certificate without extended key usages is valid for every purpose (RFC 5280, section 4.2.1.12). */
export function isForServers(extKeyUsage: readonly string[] = []): boolean {
  return extKeyUsage.length === 0 || extKeyUsage.some((purpose) => SERVER_AUTH.has(purpose));
}

/** The fields that a written profile shares with a loaded one. */
interface ProfileKind {
  readonly issuer: string;
  readonly subject?: { readonly CN?: string | undefined } | undefined;
  readonly names?: { readonly dns?: readonly string[] | undefined } | undefined;
  readonly extKeyUsage?: readonly string[] | undefined;
  readonly ca?: object | undefined;
}

/** True if a CN of one label, such as `vault`, counts as a host in the profile's certificates for servers. */
export function limitsSingleLabels({ issuer, subject, names, extKeyUsage, ca }: ProfileKind): boolean {
  // The policy's author chose a fixed CN, and the holder of a CA can certify any host anyway.
  if (subject?.CN?.includes('*') !== true || ca !== undefined) return false;
  // Only a client that installs a self-signed certificate trusts it, so it counts only if it is meant for hosts.
  return issuer !== 'self' || extKeyUsage !== undefined || names?.dns !== undefined;
}
