/** What a caller is told of a token's trouble, and whether another try may help. */

import { AdapterError, type AdapterReason, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { Reason } from '../../proto/reasons.ts';
import { Failure } from './failure.ts';

/** What a caller is told of a token's trouble: a reason and one sentence, never a CKR name. */
const PUBLIC: Readonly<Record<AdapterReason, { reason: Reason; text: string }>> = {
  REQUEST_INVALID: {
    reason: 'REQUEST_INVALID',
    text: 'the token does not accept this input for this algorithm',
  },
  CIPHERTEXT_REJECTED: { reason: 'CIPHERTEXT_REJECTED', text: 'ciphertext rejected' },
  KEY_UNUSABLE: {
    reason: 'KEY_UNUSABLE',
    text: 'catalog and token disagree about the key: tell your operator',
  },
  KEY_MISSING_ON_TOKEN: { reason: 'KEY_UNUSABLE', text: 'the key is not on its token: tell your operator' },
  TOKEN_LOGIN_BLOCKED: {
    reason: 'TOKEN_LOGIN_BLOCKED',
    text: "the token's login is blocked: an operator must unblock it",
  },
  SESSION_LOST: { reason: 'TOKEN_UNREACHABLE', text: 'the token went away' },
  SESSION_LIMIT: { reason: 'BUSY', text: 'the token has no free session' },
  QUEUE_FULL: { reason: 'BUSY', text: 'too much work is waiting for the token' },
  TOKEN_UNREACHABLE: { reason: 'TOKEN_UNREACHABLE', text: 'no token that holds the key can be reached' },
  OPERATION_UNSUPPORTED: { reason: 'OPERATION_UNSUPPORTED', text: 'no token of the key can do this' },
  INVARIANT_BROKEN: { reason: 'INTERNAL', text: 'internal error' },
  DEADLINE_EXCEEDED: { reason: 'DEADLINE_EXCEEDED', text: 'the deadline passed' },
  CANCELLED: { reason: 'CANCELLED', text: 'the caller went away' },
};

export function toFailure(error: unknown): Failure {
  if (error instanceof Failure) return error;
  if (error instanceof AdapterError) {
    const { reason, text } = PUBLIC[error.reason];
    return new Failure(reason, text, { performed: error.performed, cause: error });
  }
  return new Failure('INTERNAL', 'internal error', { performed: 'unknown', cause: error });
}

/** Another session or token may do better, and the bytes are the same. */
export function isWorthAnotherAttempt(error: unknown): boolean {
  if (!(error instanceof AdapterError)) return false;
  switch (error.reason) {
    case 'TOKEN_UNREACHABLE':
    case 'SESSION_LOST':
    case 'SESSION_LIMIT':
    case 'QUEUE_FULL':
    case 'KEY_MISSING_ON_TOKEN':
      return true;
    default:
      return false;
  }
}

/**
 * Operators are told what the token said. `writing`: the token that was making an object. Modules have no code for
 * storage that cannot be written: it comes as a failure like others, or as an object of which a part is missing.
 */
export function toOperatorFailure(error: unknown, writing?: TokenAdapter): Failure {
  if (error instanceof Failure) return error;
  const failure = toFailure(error);
  if (!(error instanceof AdapterError)) return failure;
  const { ckr, message, performed } = error;
  const said = ckr === undefined || message.includes(ckr) ? message : `${message} (${ckr})`;
  const isStorageSuspect =
    (error.reason === 'TOKEN_UNREACHABLE' && ckr !== undefined) || error.reason === 'KEY_UNUSABLE';
  return new Failure(
    failure.reason === 'INTERNAL' ? 'KEY_UNUSABLE' : failure.reason,
    writing !== undefined && isStorageSuspect
      ? `token ${writing.name}: ${said}: there is no such key; see that the token answers and its storage is not full or read-only, then create it again`
      : said,
    { performed, cause: error },
  );
}
