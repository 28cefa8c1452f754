/** Defines a verified workload identity and the errors for rejected evidence. */

import type { AppraisedEvidence, Attested } from '../../policy/names/attested.ts';
import type { SpiffeId } from '../../policy/names/spiffe-id.ts';

/** Why evidence was rejected. `broker/api/wire/status.ts` maps each value to UNAUTHENTICATED with the same reason. */
export type IdentityReason =
  | 'SVID_MISSING'
  | 'SVID_INVALID'
  | 'SVID_EXPIRED'
  | 'SVID_NOT_YET_VALID'
  | 'SVID_UNTRUSTED'
  | 'SVID_FOREIGN_TRUST_DOMAIN'
  | 'CREDENTIAL_FROZEN';

/** The validation rules that an error names when they are more specific than its reason. */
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

/** A certificate that one of the broker's keys signed. All fields are lower-case hex. */
export interface OwnCertificate {
  /** SHA-256 of the signing key's SubjectPublicKeyInfo. */
  readonly issuerKey: string;
  readonly authorityKeyId: string;
  readonly serial: string;
}

/** What a line of renewals depends on. */
export interface RenewalLine {
  /** Hex SHA-256 of the bootstrap root's SubjectPublicKeyInfo. */
  readonly root: string;
  /** The start of the first certificate, in milliseconds since the epoch. */
  readonly issuedAt: number;
  /** The versions of the renewal CA that have signed a part of it. */
  readonly versions: readonly number[];
}

/** The caller that requested a certificate, as recorded in the origin extension. */
export interface Requester {
  readonly id: string;
  readonly onBehalfOf?: string | undefined;
  /** Hex SHA-256 of its SubjectPublicKeyInfo. */
  readonly key?: string | undefined;
  /** Its credential's `sha256`, then the `aliases`. */
  readonly digests: readonly string[];
  readonly evidence: readonly AppraisedEvidence[];
  readonly certificates: readonly OwnCertificate[];
  /** Set on the first requester, if its bootstrap certificate began a line of renewals. */
  readonly line?: RenewalLine | undefined;
}

/** With these limits, an origin fits into a certificate and into an audit entry's `attested`. */
export const MAX_ORIGIN = { bytes: 7000, requesters: 8 } as const;

/** What a credential depends on, if the broker signed a certificate of its chain. */
export interface Lineage {
  readonly certificates: readonly OwnCertificate[];
  /** Oldest first. Empty without an origin extension. */
  readonly origin: readonly Requester[];
}

/** The client certificate of the connection. */
interface X509SvidCredential {
  readonly type: 'x509-svid';
  /** SHA-256 of the leaf's DER, hex. */
  readonly sha256: string;
  /** `credentialKeyOf` the leaf's public key. Absent in a dry run. */
  readonly keySha256?: string | undefined;
  /** Other digests that a freeze can match: the leaf with its ECDSA signature malleated. */
  readonly aliases?: readonly string[];
  readonly serialNumber: string;
  /** The earliest expiry in the chain, in milliseconds since the epoch. */
  readonly notAfter: number;
  readonly notBefore: number;
  /** The leaf's own start, which a newer authority in the chain does not move. Absent in a dry run. */
  readonly leafNotBefore?: number;
  /** Hex SHA-256 of the DER of the trust bundle authority that anchors the chain. */
  readonly authority: string;
  /** Hex SHA-256 of each CA's SubjectPublicKeyInfo, issuer first. A stolen CA key outlives its certificate. */
  readonly authorityKeys?: readonly string[];
  readonly isFromPeopleCa?: true;
  readonly isFromRenewalCa?: true;
  readonly lineage?: Lineage | undefined;
}

/** A credential issued by `Attestation.Attest` and presented with a request. */
interface IssuedCredential {
  readonly type: 'issued';
  /** Hex SHA-256 of the key, SPIFFE ID and subject. It is stable, so renewing cannot evade a freeze or search. */
  readonly sha256: string;
  /** `credentialKeyOf` the key that the credential is bound to. Absent in a dry run. */
  readonly keySha256?: string | undefined;
  /** Other digests that a freeze can match: the text, the client certificate, and `sha256` without a subject. */
  readonly aliases?: readonly string[];
  /** Milliseconds since the epoch. */
  readonly notAfter: number;
  readonly notBefore: number;
  /** Copied from the X.509-SVID in the evidence, if there is one. */
  readonly authority?: string | undefined;
  readonly authorityKeys?: readonly string[] | undefined;
  readonly lineage?: Lineage | undefined;
  readonly attested: Attested;
  /** Returns the reason if the credential has been revoked, otherwise undefined. The result is never cached. */
  readonly revocation?: () => string | undefined;
  /** Returns the subjects of a statement, by its digest. Set if `attested` has a statement with many. */
  readonly subjectsOf?: (statement: string) => ReadonlySet<string> | undefined;
}

/** A peer's identity, as verified by the broker itself. */
export interface WorkloadIdentity {
  readonly spiffeId: SpiffeId;
  readonly credential: X509SvidCredential | IssuedCredential;
}
