import { describe, expect, it } from 'vitest';
import { AdapterError, type AdapterReason } from '../../../hsm-adapters/adapter.ts';
import type { Reason } from '../../proto/reasons.ts';
import { isRetryableAdapterError, toFailure } from './adapter-failure.ts';
import { Failure } from './failure.ts';

// Duplicated on purpose, because the reasons returned to callers are a public contract.
const TOLD: Readonly<Record<AdapterReason, readonly [Reason, again: boolean]>> = {
  REQUEST_INVALID: ['REQUEST_INVALID', true],
  CIPHERTEXT_REJECTED: ['CIPHERTEXT_REJECTED', false],
  KEY_UNUSABLE: ['KEY_UNUSABLE', true],
  KEY_MISSING_ON_TOKEN: ['KEY_UNUSABLE', true],
  TOKEN_LOGIN_BLOCKED: ['TOKEN_LOGIN_BLOCKED', true],
  SESSION_LOST: ['TOKEN_UNREACHABLE', true],
  SESSION_LIMIT: ['BUSY', true],
  QUEUE_FULL: ['BUSY', true],
  TOKEN_UNREACHABLE: ['TOKEN_UNREACHABLE', true],
  OPERATION_UNSUPPORTED: ['OPERATION_UNSUPPORTED', true],
  INVARIANT_BROKEN: ['INTERNAL', true],
  DEADLINE_EXCEEDED: ['DEADLINE_EXCEEDED', false],
  CANCELLED: ['CANCELLED', false],
};

const CAUSES: Partial<Record<AdapterReason, string>> = {
  SESSION_LIMIT: 'token-overloaded',
  QUEUE_FULL: 'token-overloaded',
  OPERATION_UNSUPPORTED: 'token-unsupported',
};

describe.each(Object.entries(TOLD) as [AdapterReason, readonly [Reason, boolean]][])(
  'translating the token error %s into a client error',
  (reason, [told, again]) => {
    it.each(['no', 'unknown'] as const)(
      "the client's error has the matching code, hides PKCS#11 details, and reports whether the operation ran as `%s`",
      (performed) => {
        const error = new AdapterError(reason, 'secret detail CKR_GENERAL_ERROR 0x5', {
          performed,
          ckr: 'CKR_GENERAL_ERROR',
        });
        const failure = toFailure(error);
        expect(failure).toMatchObject({ reason: told, performed, cause: error });
        expect(failure.message).not.toMatch(/CKR_|secret detail|0x/);
        expect(failure.metadata).toEqual({ cause: CAUSES[reason] });
        expect(isRetryableAdapterError(error)).toBe(again);
      },
    );
  },
);

describe('non-adapter errors', () => {
  it('reports an unrecognised error as INTERNAL, marks it as not retryable, and says that the key may have been used', () => {
    const cause = Object.assign(new Error('CKR_ARGUMENTS_BAD: 7 of the PIN'), { code: 7 });
    expect(toFailure(cause)).toMatchObject({
      reason: 'INTERNAL',
      message: 'internal error',
      performed: 'unknown',
      cause,
    });
    expect(isRetryableAdapterError(cause)).toBe(false);
    expect(toFailure('text').reason).toBe('INTERNAL');
  });

  it('leaves an error unchanged if it is already a client-facing broker error', () => {
    const failure = new Failure('BUSY', 'later', { performed: 'no' });
    expect(toFailure(failure)).toBe(failure);
    expect(isRetryableAdapterError(failure)).toBe(false);
  });
});
