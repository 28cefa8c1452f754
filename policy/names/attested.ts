/** What a Verifier found out about a caller (RFC 9334: an attestation result), as rules and entries see it. Plain data. */

/** One piece of evidence that passed its appraisal. It never holds a bearer token. */
export interface AppraisedEvidence {
  readonly kind: 'x509-svid' | 'jwt-svid' | 'oidc';
  /**
   * `said`: its issuer repeats what it was told. `observed`: its issuer started or inspected the workload itself.
   * `hardware-signed`: signed with a key that cannot leave a device. Each is stronger than the one before.
   */
  readonly strength: 'said' | 'observed' | 'hardware-signed';
  /** The issuer's name in lastmile.yaml; of an SVID, its trust domain. */
  readonly issuer: string;
  /** As its issuer names the holder: `sub`. */
  readonly sub: string;
  /** The claims that the issuer's configuration lists under `record`, as text. Rules see these and no others. */
  readonly claims: Readonly<Record<string, string>>;
  /** `iat` or `notBefore`, milliseconds since the epoch; 0 where the evidence does not say. */
  readonly issuedAt: number;
  /** It was a bearer token: whoever showed it first bound it to a key. False: its issuer named the workload's key in it. */
  readonly isBearer: boolean;
  /** SHA-256, hex, of the bytes that are kept for auditors: a certificate's DER; a JWT without its signature. */
  readonly digest: string;
}

/** The workload acts for somebody else (RFC 8693, section 4.1); the actor is the caller itself. */
interface Delegation {
  /** The SPIFFE ID that the subject's token maps to. */
  readonly subject: string;
  /** Nested `act` claims, latest first. For the record and for approvers: no rule sees them. */
  readonly priorActors: readonly string[];
  readonly evidence: AppraisedEvidence;
}

export interface Attested {
  /** Of the workload itself; all of it is bound to one key. */
  readonly evidence: readonly AppraisedEvidence[];
  readonly onBehalfOf?: Delegation | undefined;
}
