/** Maps token adapter errors to failures for callers and operators, and decides which are retryable. */

import {
  AdapterError,
  type AdapterReason,
  DeviceRefusal,
  MessageTooLong,
  type TokenAdapter,
} from '../../../hsm-adapters/adapter.ts';
import type { Cause } from '../../proto/causes.ts';
import type { Reason } from '../../proto/reasons.ts';
import { Failure } from './failure.ts';

/** Callers get a reason and a fixed message, never a CKR name. */
const PUBLIC_FAILURES: Readonly<Record<AdapterReason, { reason: Reason; text: string; because?: Cause }>> = {
  REQUEST_INVALID: {
    reason: 'REQUEST_INVALID',
    text: 'the token does not accept this input for this algorithm',
  },
  CIPHERTEXT_REJECTED: { reason: 'CIPHERTEXT_REJECTED', text: 'ciphertext rejected' },
  KEY_UNUSABLE: {
    reason: 'KEY_UNUSABLE',
    text: 'the key on the token does not match the catalog: contact your operator',
  },
  KEY_MISSING_ON_TOKEN: {
    reason: 'KEY_UNUSABLE',
    text: 'the key is not on its token: contact your operator',
  },
  TOKEN_LOGIN_BLOCKED: {
    reason: 'TOKEN_LOGIN_BLOCKED',
    text: "the token's login is blocked: an operator must unblock it",
  },
  SESSION_LOST: { reason: 'TOKEN_UNREACHABLE', text: 'the session with the token was lost' },
  SESSION_LIMIT: { reason: 'BUSY', text: 'the token has no free session', because: 'token-overloaded' },
  QUEUE_FULL: { reason: 'BUSY', text: 'too much work is waiting for the token', because: 'token-overloaded' },
  TOKEN_UNREACHABLE: { reason: 'TOKEN_UNREACHABLE', text: 'no token that holds the key can be reached' },
  OPERATION_UNSUPPORTED: {
    reason: 'OPERATION_UNSUPPORTED',
    text: 'no token that holds the key supports this operation',
    because: 'token-unsupported',
  },
  INVARIANT_BROKEN: { reason: 'INTERNAL', text: 'internal error' },
  DEADLINE_EXCEEDED: { reason: 'DEADLINE_EXCEEDED', text: 'the deadline passed' },
  CANCELLED: { reason: 'CANCELLED', text: 'the caller went away' },
};

export const KEY_REFUSED =
  'the token refuses to use this key: ask your operator to check its permissions and quotas';
const REFUSALS: Readonly<Partial<Record<AdapterReason, string>>> = {
  KEY_UNUSABLE: KEY_REFUSED,
  SESSION_LIMIT: 'the token refused the request, and may be busy or over its quota',
};

function causeOfAdapterError(error: AdapterError): Cause | undefined {
  if (error instanceof MessageTooLong) return undefined;
  if (error instanceof DeviceRefusal && error.reason in REFUSALS) return 'token-refused';
  return PUBLIC_FAILURES[error.reason].because;
}

export function toFailure(error: unknown): Failure {
  if (error instanceof Failure) return error;
  if (error instanceof AdapterError) {
    const { reason, text } = PUBLIC_FAILURES[error.reason];
    const refusal = error instanceof DeviceRefusal ? REFUSALS[error.reason] : undefined;
    return new Failure(reason, error instanceof MessageTooLong ? error.message : (refusal ?? text), {
      performed: error.performed,
      because: causeOfAdapterError(error),
      ...(error instanceof MessageTooLong && { metadata: { max_message_bytes: String(error.limit) } }),
      cause: error,
    });
  }
  return new Failure('INTERNAL', 'internal error', { performed: 'unknown', cause: error });
}

/** Returns true if the same request may succeed on another session or token. */
export function isRetryableAdapterError(error: unknown): boolean {
  if (!(error instanceof AdapterError)) return false;
  if (error instanceof DeviceRefusal) return true;
  if (error instanceof MessageTooLong) return false;
  switch (error.reason) {
    case 'CIPHERTEXT_REJECTED':
    case 'DEADLINE_EXCEEDED':
    case 'CANCELLED':
      return false;
    case 'REQUEST_INVALID':
      // Without a return code the worker refused the input, as every worker would.
      return error.ckr !== undefined;
    default:
      return true;
  }
}

/** Includes the return code, so it is for operators only. */
export function deviceErrorText({ ckr, message }: AdapterError): string {
  return ckr === undefined || message.includes(ckr) ? message : `${message} (${ckr})`;
}

/**
 * Like `toFailure`, but includes the token's own error. Pass `writing` if a token was creating an object: modules have
 * no error code for unwritable storage, so the message adds a hint.
 */
export function toOperatorFailure(error: unknown, writing?: TokenAdapter): Failure {
  if (error instanceof Failure) return error;
  const failure = toFailure(error);
  if (!(error instanceof AdapterError)) return failure;
  const { ckr, performed } = error;
  const detail = deviceErrorText(error);
  const isStorageSuspect =
    (error.reason === 'TOKEN_UNREACHABLE' && ckr !== undefined) || error.reason === 'KEY_UNUSABLE';
  return new Failure(
    failure.reason === 'INTERNAL' ? 'KEY_UNUSABLE' : failure.reason,
    writing !== undefined && isStorageSuspect
      ? `token ${writing.name}: ${detail}: the key was not created; check that the token responds and that its storage is not full or read-only, then create it again`
      : `${error instanceof DeviceRefusal ? 'the token refused the request: ' : ''}${detail}`,
    { performed, because: causeOfAdapterError(error), cause: error },
  );
}
