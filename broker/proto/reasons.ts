/**
 * The closed list of reasons that a caller can be told (README.md, "Errors"), for the broker and for its clients.
 * `api/wire/status.ts` alone turns them into gRPC codes; a test walks all of them.
 */

export const REASONS = [
  'SVID_MISSING',
  'SVID_INVALID',
  'SVID_EXPIRED',
  'SVID_NOT_YET_VALID',
  'SVID_UNTRUSTED',
  'SVID_FOREIGN_TRUST_DOMAIN',
  'CREDENTIAL_FROZEN',
  'CREDENTIAL_MISSING',
  'CREDENTIAL_INVALID',
  'CREDENTIAL_EXPIRED',
  'CREDENTIAL_REVOKED',
  'CREDENTIAL_WRONG_HOLDER',
  'EVIDENCE_INVALID',
  'EVIDENCE_UNTRUSTED',
  'EVIDENCE_EXPIRED',
  'EVIDENCE_WRONG_AUDIENCE',
  'EVIDENCE_WRONG_HOLDER',
  'EVIDENCE_REPLAYED',
  'EVIDENCE_CHALLENGE_INVALID',
  'EVIDENCE_UNVERIFIABLE',
  'PROOF_MISSING',
  'PROOF_INVALID',
  'PROOF_MISMATCH',
  'PROOF_EXPIRED',
  'PROOF_REPLAYED',
  'POLICY_DENIED',
  'APPROVAL_REQUIRED',
  'RATE_LIMITED',
  'REQUEST_INVALID',
  'CONFLICT',
  'CIPHERTEXT_REJECTED',
  'BUSY',
  'KEY_UNUSABLE',
  'OPERATION_UNSUPPORTED',
  'TOKEN_UNREACHABLE',
  'TOKEN_LOGIN_BLOCKED',
  'AUDIT_UNAVAILABLE',
  'AUDIT_INCONSISTENT',
  'STATE_UNAVAILABLE',
  'DEADLINE_EXCEEDED',
  'CANCELLED',
  'INTERNAL',
] as const;
export type Reason = (typeof REASONS)[number];

/**
 * Whether the key was used. `unknown`: it may have been; the same request under the same `requestId` uses up nothing twice.
 * `yes`: it was, and the result is withheld: it did not verify, or its entry could not be written.
 */
export type Performed = 'no' | 'unknown' | 'yes';
