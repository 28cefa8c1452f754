/** Converts failures to gRPC statuses with a code, a message and details. */

import type { Failure } from '../../common/errors/failure.ts';
import { codec } from '../../proto/codec.ts';
import type { Status } from '../../proto/gen/google/rpc/Status.ts';
import type { Reason } from '../../proto/reasons.ts';
import { retryAfterMs } from '../../proto/retry-delay.ts';

/** Only identity failures are UNAUTHENTICATED, only policy denials are PERMISSION_DENIED, and UNKNOWN is a bug. */
const CODES: Readonly<Record<Reason, number>> = {
  SVID_MISSING: 16,
  SVID_INVALID: 16,
  SVID_EXPIRED: 16,
  SVID_NOT_YET_VALID: 16,
  SVID_UNTRUSTED: 16,
  SVID_FOREIGN_TRUST_DOMAIN: 16,
  CREDENTIAL_FROZEN: 16,
  CREDENTIAL_MISSING: 16,
  CREDENTIAL_INVALID: 16,
  CREDENTIAL_EXPIRED: 16,
  CREDENTIAL_REVOKED: 16,
  CREDENTIAL_WRONG_HOLDER: 16,
  EVIDENCE_INVALID: 16,
  EVIDENCE_UNTRUSTED: 16,
  EVIDENCE_EXPIRED: 16,
  EVIDENCE_WRONG_AUDIENCE: 16,
  EVIDENCE_WRONG_HOLDER: 16,
  EVIDENCE_REPLAYED: 16,
  EVIDENCE_CHALLENGE_INVALID: 16,
  EVIDENCE_UNVERIFIABLE: 16,
  PROOF_MISSING: 16,
  PROOF_INVALID: 16,
  PROOF_MISMATCH: 16,
  PROOF_EXPIRED: 16,
  PROOF_REPLAYED: 16,
  POLICY_DENIED: 7,
  APPROVAL_REQUIRED: 9,
  RATE_LIMITED: 8,
  REQUEST_INVALID: 3,
  CONFLICT: 9,
  CIPHERTEXT_REJECTED: 3,
  BUSY: 8,
  KEY_UNUSABLE: 9,
  OPERATION_UNSUPPORTED: 12,
  TOKEN_UNREACHABLE: 14,
  TOKEN_LOGIN_BLOCKED: 9,
  AUDIT_UNAVAILABLE: 14,
  AUDIT_INCONSISTENT: 15,
  STATE_UNAVAILABLE: 14,
  DEADLINE_EXCEEDED: 4,
  CANCELLED: 1,
  INTERNAL: 13,
};

interface WireStatus {
  readonly code: number;
  readonly message: string;
  readonly details: readonly { readonly type_url: string; readonly value: Uint8Array }[];
  /** The delay after which the call may be retried. Undefined if it must not be retried. */
  readonly retryAfterMs?: number | undefined;
}

/** grpc.health.v1 requires NOT_FOUND for an unknown service. No other response uses that code. */
export const NO_SUCH_SERVICE: WireStatus = { code: 5, message: 'there is no such service here', details: [] };

const statusCodec = codec<Status, object>('google.rpc.Status');
const errorInfo = codec<object, object>('google.rpc.ErrorInfo');
const requestInfo = codec<object, object>('google.rpc.RequestInfo');
const retryInfo = codec<object, object>('google.rpc.RetryInfo');

export function codeOf(reason: Reason): number {
  return CODES[reason];
}

/** Adds ErrorInfo{reason, domain: "lastmile", metadata: {performed, …}}, and RetryInfo if a retry is allowed. */
export function wireStatus(failure: Failure): WireStatus {
  // Whether a token was called would reveal why the ciphertext was rejected, so it is only audited.
  const performed = failure.reason === 'CIPHERTEXT_REJECTED' ? 'unknown' : failure.performed;
  const { reason, message } = failure;
  const { entry, ...metadata } = failure.metadata;
  const info = errorInfo.encode({ reason, domain: 'lastmile', metadata: { ...metadata, performed } });
  const details = [{ type_url: 'type.googleapis.com/google.rpc.ErrorInfo', value: info }];
  // A denial's audit entry is sent separately, so that ErrorInfo is identical for unknown and forbidden keys.
  if (entry !== undefined) {
    const value = requestInfo.encode({ requestId: entry });
    details.push({ type_url: 'type.googleapis.com/google.rpc.RequestInfo', value });
  }
  const afterMs = retryAfterMs({ reason, performed, metadata });
  if (afterMs !== undefined) {
    const retryDelay = { seconds: Math.floor(afterMs / 1000), nanos: Math.round((afterMs % 1000) * 1e6) };
    const value = retryInfo.encode({ retryDelay });
    details.push({ type_url: 'type.googleapis.com/google.rpc.RetryInfo', value });
  }
  return { code: CODES[reason], message, details, retryAfterMs: afterMs };
}

export function encodeStatus({ code, message, details }: WireStatus): Buffer {
  return statusCodec.encode({ code, message, details } as unknown as Status);
}
