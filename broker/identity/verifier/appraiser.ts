/** Defines the broker's interface to a Verifier (RFC 9334), which appraises evidence. */

import type { AppraisedEvidence } from '../../../policy/names/attested.ts';
import type { SpiffeId } from '../../../policy/names/spiffe-id.ts';

export interface AppraisalRequest {
  /** Unvalidated caller input. Unknown kinds are rejected. */
  readonly kind: string;
  readonly content: Uint8Array;
  /** Whether the evidence identifies the caller or the subject that the caller acts for. */
  readonly role: 'workload' | 'subject';
  /** With `role: 'subject'`: the caller's SPIFFE ID. `act` and `may_act`, where present, must name it. */
  readonly actor?: string | undefined;
  /** RFC 7638 thumbprint (SHA-256, base64url) of the key that the caller proved it holds. */
  readonly jkt: string;
  /** Hex digest of the client certificate's DER. */
  readonly certificateSha256: string;
  /** Milliseconds since the epoch. */
  readonly now: number;
}

export interface Appraisal {
  readonly spiffeId: SpiffeId;
  /** Bearer tokens are bound by `evidence.digest`. It excludes the signature, which is malleable. */
  readonly evidence: AppraisedEvidence;
  /** `exp`, in milliseconds since the epoch. The evidence is rejected from then on, with no leeway for clock skew. */
  readonly expiresAt: number;
  /** The JWT's `header.payload`, retained for auditors. `evidence.digest` is the SHA-256 of these bytes. */
  readonly keptBytes: Uint8Array;
  /** Set if the issuer has `rebind: same-pod`. */
  readonly rebind?: { readonly podUid: string; readonly maxPerHour: number } | undefined;
  /** The `act` claims inside the outermost one, latest first. */
  readonly priorActors: readonly string[];
  /** A 43-character digest of the issuer's settings and key, for `isTrusted`. The same in every process. */
  readonly signer: string;
}

/** Hardware evidence is retained as it was sent, and a statement without its envelope. Only hardware can name a workload. */
export interface HardwareAppraisal extends Pick<Appraisal, 'evidence' | 'keptBytes' | 'signer'> {
  readonly spiffeId: SpiffeId | undefined;
}

export interface Appraiser {
  /** @throws Failure EVIDENCE_*, whose message does not quote the evidence; BUSY */
  appraise(request: AppraisalRequest): Promise<Appraisal>;
  /** False once the issuer is removed or changed, or has withdrawn that key. Cheap enough for every request. */
  isTrusted(signer: string): boolean;
}
