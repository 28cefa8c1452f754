/** Defines a caller's attestation result (RFC 9334) as plain data for rules and audit entries. */

import type { HardwareKind } from '../../broker/base/hardware-kinds.ts';

/** One piece of evidence that passed appraisal. It never contains a bearer token. */
export interface AppraisedEvidence {
  readonly kind: 'x509-svid' | 'jwt-svid' | 'oidc' | 'statement' | HardwareKind;
  /**
   * From weakest to strongest:
   * - `said`: the issuer repeats information that it did not verify.
   * - `observed`: the issuer started or inspected the workload.
   * - `hardware-signed`: the signing key cannot leave a device.
   */
  readonly strength: 'said' | 'observed' | 'hardware-signed';
  /** The name of the issuer or hardware source in lastmile.yaml, or the trust domain of an SVID. */
  readonly issuer: string;
  /** The issuer's identifier for the holder. For a statement, its subject as `ALGORITHM:HEX`. */
  readonly sub: string;
  /** The claims listed under `record` in the issuer's configuration, or the measurements. Rules see no others. */
  readonly claims: Readonly<Record<string, string>>;
  /** `iat` or `notBefore` in Unix milliseconds, or 0 without either. For hardware, the time of appraisal. */
  readonly issuedAt: number;
  /** True if its first presenter bound it to a key. False if the issuer named the workload's key in it. */
  readonly isBearer: boolean;
  /** The hex SHA-256 of the bytes retained for auditors: a certificate's DER, or a JWT without its signature. */
  readonly digest: string;
}

/** The subject on whose behalf the caller acts (RFC 8693, section 4.1). */
interface Delegation {
  /** The SPIFFE ID that the subject's JWT maps to. */
  readonly subject: string;
  /** Nested `act` claims, latest first. They are audited and shown to approvers, but rules cannot read them. */
  readonly priorActors: readonly string[];
  readonly evidence: AppraisedEvidence;
}

export interface Attested {
  /** The workload's own evidence, all bound to the same key. */
  readonly evidence: readonly AppraisedEvidence[];
  readonly onBehalfOf?: Delegation | undefined;
}

/** True for a statement with several subjects, none of which has been selected. */
export function hasManySubjects({ kind, sub }: AppraisedEvidence): boolean {
  return kind === 'statement' && sub === '';
}
