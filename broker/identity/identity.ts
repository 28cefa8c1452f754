/** Who a workload was proven to be and by what, and why evidence of it was not accepted. */

import type { Attested } from '../../policy/names/attested.ts';
import type { SpiffeId } from '../../policy/names/spiffe-id.ts';

/** Why evidence was not accepted. `api/wire/status.ts` maps each to UNAUTHENTICATED with this very reason. */
export type IdentityReason =
  | 'SVID_MISSING'
  | 'SVID_INVALID'
  | 'SVID_EXPIRED'
  | 'SVID_NOT_YET_VALID'
  | 'SVID_UNTRUSTED'
  | 'SVID_FOREIGN_TRUST_DOMAIN'
  | 'CREDENTIAL_FROZEN';

/** The rule that a certificate or its chain broke, where its name tells more than the reason does. */
export const BROKEN_RULES = [
  'key-usage',
  'extended-key-usage',
  'path-length',
  'chain-order',
  'name-constraints',
] as const;
type BrokenRule = (typeof BROKEN_RULES)[number];

export class IdentityError extends Error {
  override readonly name = 'IdentityError';
  readonly reason: IdentityReason;
  readonly rule: BrokenRule | undefined;
  constructor(
    reason: IdentityReason,
    message: string,
    { cause, rule }: { readonly cause?: unknown; readonly rule?: BrokenRule } = {},
  ) {
    super(message, cause === undefined ? undefined : { cause });
    this.reason = reason;
    this.rule = rule;
  }
}

/** The client certificate of the connection. */
interface X509SvidCredential {
  readonly type: 'x509-svid';
  /** SHA-256 of the leaf's DER, hex. */
  readonly sha256: string;
  /** Other digests whose freeze stops it: of the leaf with the other form of its ECDSA signature. */
  readonly aliases?: readonly string[];
  readonly serialNumber: string;
  /** The earliest of the chain, milliseconds since the epoch. */
  readonly notAfter: number;
  readonly notBefore: number;
  /** SHA-256 of the DER of the authority that vouches for it, one of the trust bundle's, hex. */
  readonly authority: string;
  /** SHA-256, hex, of the SubjectPublicKeyInfo of each CA of its path, its issuer first: a stolen key outlives a renewal. */
  readonly authorityKeys?: readonly string[];
}

/** What `Attestation.Attest` has issued, and a request has shown. */
interface IssuedCredential {
  readonly type: 'issued';
  /** SHA-256, hex, over its key, SPIFFE ID and subject: the same for every renewal, so that none escapes a freeze or a search. */
  readonly sha256: string;
  /** Other digests whose freeze stops it: of its text, of its client certificate, and `sha256` as it is without a subject. */
  readonly aliases?: readonly string[];
  /** Milliseconds since the epoch. */
  readonly notAfter: number;
  readonly notBefore: number;
  /** As of an X.509-SVID, where one is among its evidence. */
  readonly authority?: string | undefined;
  readonly authorityKeys?: readonly string[] | undefined;
  readonly attested: Attested;
  /** Why it counts no more although it has not expired; undefined: it counts. Asked anew each time. */
  readonly revocation?: () => string | undefined;
}

/** Who is at the other end of a connection, verified by the broker itself. */
export interface WorkloadIdentity {
  readonly spiffeId: SpiffeId;
  readonly credential: X509SvidCredential | IssuedCredential;
}
