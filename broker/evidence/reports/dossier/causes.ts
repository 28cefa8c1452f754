/** Lists why a key version can be unattested, and what to do about each cause. */

export interface Cause {
  readonly kind: keyof typeof ADVICE;
  /** A clause about the version or its key, such as "its chain expired on 2025-11-16". */
  readonly text: string;
}

export const LOG_PUBLIC_KEYS =
  'a broker logs each public key when it starts; if that entry was pruned, create the dossier with --archive';
const NEW_KEY = 'no evidence can attest such a version; generate a new key on one HSM, as not exportable';

const ADVICE = {
  'no-public-key': `a secret key cannot be attested; for a key pair, ${LOG_PUBLIC_KEYS}`,
  'not-logged': LOG_PUBLIC_KEYS,
  'no-evidence': 'create the dossier with evidence for each public key: docs/guides/attest-a-key.md',
  'out-of-date':
    "check this machine's clock, and give the vendor's current root; if another certificate has expired, fetch the evidence again",
  'not-generated': NEW_KEY,
  exportable: NEW_KEY,
  software: NEW_KEY,
  wrapped: NEW_KEY,
  'other-device': 'find out how the key reached a second device, because its evidence says that it cannot',
} as const;

const cause = (kind: Cause['kind'], text: string): Cause => ({ kind, text });

export const CAUSES = {
  noPublicKey: cause('no-public-key', 'its public key is not known, or it is a secret key'),
  notLogged: cause('not-logged', 'no audit entry with a receipt has its public key'),
  noEvidence: cause('no-evidence', 'no evidence was given for this public key'),
  outOfDate: (phrase: string): Cause => cause('out-of-date', phrase),
  notGenerated: cause(
    'not-generated',
    'the device does not state that it generated the key, which may be imported',
  ),
  exportable: cause('exportable', 'the key is or was exportable'),
  software: cause('software', 'a software token has held it'),
  wrapped: cause('wrapped', 'it reached its token in wrapped form'),
  otherDevice: (serial: string): Cause =>
    cause('other-device', `it is on another device, with the serial number ${serial}`),
} as const;

export function distinctCauses(causes: readonly Cause[]): Cause[] {
  return [...new Map(causes.map((one) => [one.text, one])).values()];
}

export function causesText(causes: readonly Cause[]): string {
  return causes.map(({ text }) => text).join(', and ');
}

export function adviceOn(causes: readonly Cause[]): string[] {
  return [...new Set(causes.map(({ kind }) => ADVICE[kind]))];
}
