/** What the broker asks of a Verifier (RFC 9334): evidence in, what it shows out. */

import type { AppraisedEvidence } from '../../../policy/names/attested.ts';
import type { SpiffeId } from '../../../policy/names/spiffe-id.ts';

export interface AppraisalRequest {
  /** As the caller wrote it: unknown kinds are refused. */
  readonly kind: string;
  readonly content: Uint8Array;
  /** Whom the evidence is about: the caller, or whom the caller acts for. */
  readonly role: 'workload' | 'subject';
  /** With `role: 'subject'`: the caller's SPIFFE ID. `act` and `may_act`, where present, must name it. */
  readonly actor?: string | undefined;
  /** RFC 7638 thumbprint (SHA-256, base64url) of the key that the caller has shown to hold. */
  readonly jkt: string;
  /** Of the client certificate's DER, hex. */
  readonly certificateSha256: string;
  /** Milliseconds since the epoch. */
  readonly now: number;
}

export interface Appraisal {
  readonly spiffeId: SpiffeId;
  /** Its `digest` is also what a bearer token is bound by: it leaves out the signature, which anybody can vary. */
  readonly evidence: AppraisedEvidence;
  /** `exp`, milliseconds since the epoch. From then on the evidence is refused, without any allowance for skew. */
  readonly expiresAt: number;
  /** For auditors: `header.payload` of the JWT. `evidence.digest` is their SHA-256. */
  readonly keptBytes: Uint8Array;
  /** Where the issuer has `rebind: same-pod`. */
  readonly rebind?: { readonly podUid: string; readonly maxPerHour: number } | undefined;
  /** The `act` claims inside the outermost one, latest first. */
  readonly priorActors: readonly string[];
  /** Names the issuer's settings and the key that signed, for `isTrusted`. 43 characters, the same in every process. */
  readonly signer: string;
}

export interface Appraiser {
  /** @throws Failure EVIDENCE_*, whose message quotes nothing of the evidence; BUSY */
  appraise(request: AppraisalRequest): Promise<Appraisal>;
  /** False once the issuer is removed or changed, or has withdrawn that key. Cheap enough for every request. */
  isTrusted(signer: string): boolean;
}
