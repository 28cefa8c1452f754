/** The error reasons that the broker returns. The comment on each becomes its row in docs/reference/errors.md. */

export const REASONS = [
  /** The connection has no client certificate. */
  'SVID_MISSING',
  /** The certificate is not a valid X.509-SVID: it is a CA, lacks exactly one URI SAN, or has wrong usages or a weak key. */
  'SVID_INVALID',
  /** A certificate in the chain has expired, possibly after the connection opened. */
  'SVID_EXPIRED',
  /** A certificate in the chain is not valid yet. */
  'SVID_NOT_YET_VALID',
  /** The chain does not lead to a root of its trust domain. */
  'SVID_UNTRUSTED',
  /** This broker does not serve the SVID's trust domain. */
  'SVID_FOREIGN_TRUST_DOMAIN',
  /** An operator has frozen the workload, credential, trust domain, issuer or subject. Do not retry. */
  'CREDENTIAL_FROZEN',
  /** The client certificate is not an X.509-SVID, and the request has no credential. */
  'CREDENTIAL_MISSING',
  /** The credential is malformed, or unknown to this broker, for example after a restart. */
  'CREDENTIAL_INVALID',
  /** The credential has expired. */
  'CREDENTIAL_EXPIRED',
  /** The credential's evidence is now bound to another key, or its issuer is no longer trusted. */
  'CREDENTIAL_REVOKED',
  /** The credential is bound to another client certificate. */
  'CREDENTIAL_WRONG_HOLDER',
  /** The evidence is malformed, or its algorithm, header or claims are not accepted. */
  'EVIDENCE_INVALID',
  /** No configured issuer signed the evidence. */
  'EVIDENCE_UNTRUSTED',
  /** The evidence has expired or is not valid yet. */
  'EVIDENCE_EXPIRED',
  /** The evidence was issued for another audience. */
  'EVIDENCE_WRONG_AUDIENCE',
  /** The evidence names another key, workload or actor. */
  'EVIDENCE_WRONG_HOLDER',
  /** The bearer token is already bound to another key, or the certificate was already renewed for another key. */
  'EVIDENCE_REPLAYED',
  /** The challenge is unknown, used or expired, or belongs to another connection or broker. */
  'EVIDENCE_CHALLENGE_INVALID',
  /** The issuer's keys or the verifier process are unavailable. */
  'EVIDENCE_UNVERIFIABLE',
  /** The credential or stream is bound to a key, but the request has no proof of possession. */
  'PROOF_MISSING',
  /** The proof is malformed, or not signed with the workload's key. */
  'PROOF_INVALID',
  /** The proof is for another broker, method, message or credential, or a stream message was skipped. */
  'PROOF_MISMATCH',
  /** The proof's time is too far from the broker's, or it lacks the nonce given in `metadata.nonce`. */
  'PROOF_EXPIRED',
  /** The proof or stream message was already used. */
  'PROOF_REPLAYED',
  /** No rule allows the request, or the key does not exist. The two cases look the same on purpose. `metadata.needs` lists the client features that a rule asks for: `proof`, `hardware-evidence` or `delegation`. `metadata.window` is `closed` if only a rule's time window is in the way.
   * If a role lacks a reading method, `metadata.role` names the role, and `metadata.add_methods` lists what to add, with commas. */
  'POLICY_DENIED',
  /**
   * The request needs approval. `metadata.approval` is its id, and `metadata.link` is its page, if any. Under `all` or `any`,
   * `metadata.open_seats` lists the open seats. `metadata.waits_until` is the end of a running waiting period.
   */
  'APPROVAL_REQUIRED',
  /** A limit is exhausted. `metadata.limit` names a limit of the policy. If it will refill, `metadata.retry_after` says when. `metadata.cooldown` marks the pause after a `rejected` or `withdrawn` approval request. */
  'RATE_LIMITED',
  /** The request is malformed or too large, or its algorithm does not fit the key. */
  'REQUEST_INVALID',
  /** The current state does not allow this change, or another change is in progress. */
  'CONFLICT',
  /** The ciphertext was altered, or the key or associated data differ. The broker never says which. */
  'CIPHERTEXT_REJECTED',
  /** All sessions are in use and the queue is full, or the connection is being replaced. With `metadata.limit`: that connection limit is reached. With `metadata.clock`: the clock cannot date a signature. */
  'BUSY',
  /** The key's state forbids the operation, or the object on the token is not the expected key. */
  'KEY_UNUSABLE',
  /** No token that holds the key supports the operation. If the input is too long, `metadata.max_message_bytes` has the limit. */
  'OPERATION_UNSUPPORTED',
  /** Every token that holds the key is down, or this member cannot use the key and another can. */
  'TOKEN_UNREACHABLE',
  /** The token rejected the PIN. The broker does not retry it, to avoid a lockout. */
  'TOKEN_LOGIN_BLOCKED',
  /** The audit entry could not be written, so the result is withheld, or a mandatory sink is behind. */
  'AUDIT_UNAVAILABLE',
  /** The audit log is shorter than its signed checkpoint. The broker serves nothing until an operator acts. */
  'AUDIT_INCONSISTENT',
  /** A cluster's state cannot change now, its replica is too stale for the rule, or its recovery is unfinished. */
  'STATE_UNAVAILABLE',
  /** The caller's deadline passed. */
  'DEADLINE_EXCEEDED',
  /** The caller cancelled the request or disconnected. */
  'CANCELLED',
  /** An unexpected error occurred. The broker's operational log has the cause. */
  'INTERNAL',
] as const;
export type Reason = (typeof REASONS)[number];

/**
 * Whether the key was used. After `unknown`, a retry with the same `requestId` is not charged twice. With `yes`,
 * the result was withheld because it failed verification or could not be audited.
 */
export type Performed = 'no' | 'unknown' | 'yes';
