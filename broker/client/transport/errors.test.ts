import { Metadata, type ServiceError, status } from '@grpc/grpc-js';
import { describe, expect, it } from 'vitest';
import { refusal } from '../../../test/fakes/network/fake-broker.ts';
import { REASONS } from '../../proto/reasons.ts';
import { CLIENT_REASONS, fromServiceError, isRetryable, LastmileError, retryAfterMs } from './errors.ts';
import { withRetries } from './retry.ts';

function local(code: status, details: string): ServiceError {
  return Object.assign(new Error(details), { code, details, metadata: new Metadata() });
}

describe('error reasons', () => {
  it('client reasons do not overlap with broker reasons', () => {
    expect(CLIENT_REASONS.filter((reason) => (REASONS as readonly string[]).includes(reason))).toEqual([]);
  });
});

describe('broker errors', () => {
  it.each(REASONS)(
    'converts the broker error %s to a LastmileError that keeps its message, its metadata and whether the operation ran',
    (reason) => {
      const error = fromServiceError(refusal(reason, 'no', 'because', { retry_after: '2' }) as ServiceError);
      expect(error).toBeInstanceOf(LastmileError);
      expect(error).toMatchObject({
        reason,
        message: 'because',
        performed: 'no',
        metadata: { retry_after: '2' },
      });
      expect(typeof error.code).toBe('string');
      expect(error.cause).toBeInstanceOf(Error);
    },
  );

  it('an error that does not validly state whether the operation ran has an unknown outcome and is not retryable', () => {
    for (const performed of ['', 'perhaps']) {
      const error = fromServiceError(refusal('BUSY', performed) as ServiceError);
      expect(error.performed).toBe('unknown');
      expect(isRetryable(error)).toBe(false);
    }
  });

  it('keeps an unrecognised reason in the metadata', () => {
    const error = fromServiceError(refusal('MOON_PHASE', 'no') as ServiceError);
    expect(error).toMatchObject({ reason: 'INTERNAL', metadata: { reason: 'MOON_PHASE' } });
  });

  it('maps unparsable details to INTERNAL with an unknown outcome', () => {
    const error = local(status.UNAVAILABLE, 'x');
    error.metadata.set('grpc-status-details-bin', Buffer.from([0xff, 0xff, 0xff]));
    expect(fromServiceError(error)).toMatchObject({ reason: 'INTERNAL', performed: 'unknown' });
  });
});

describe('transport errors', () => {
  it.each([
    [status.UNAVAILABLE, 'No connection established. Last error: x', 'BROKER_UNREACHABLE', 'no'],
    [status.UNAVAILABLE, 'Stream refused by server', 'BROKER_UNREACHABLE', 'no'],
    [status.UNAVAILABLE, 'Connection dropped', 'CONNECTION_LOST', 'unknown'],
    [status.DEADLINE_EXCEEDED, 'Deadline exceeded after 1s', 'DEADLINE_EXCEEDED', 'unknown'],
    [status.CANCELLED, 'Call cancelled', 'CANCELLED', 'unknown'],
    [status.UNIMPLEMENTED, 'no such method', 'PROTOCOL_MISMATCH', 'no'],
    [status.INTERNAL, 'Received RST_STREAM', 'INTERNAL', 'unknown'],
    [status.RESOURCE_EXHAUSTED, 'Received message larger than max', 'INTERNAL', 'unknown'],
  ] as const)(
    'maps gRPC status %s with details `%s` to reason %s and `performed: %s`',
    (code, details, reason, performed) => {
      expect(fromServiceError(local(code, details))).toMatchObject({ reason, performed });
    },
  );
});

describe('isRetryable', () => {
  const transient = new Set([
    'BUSY',
    'TOKEN_UNREACHABLE',
    'AUDIT_UNAVAILABLE',
    'STATE_UNAVAILABLE',
    'BROKER_UNREACHABLE',
  ]);
  const matrix = [...REASONS, ...CLIENT_REASONS].flatMap((reason) =>
    (['no', 'unknown', 'yes'] as const).map((performed) => [reason, performed] as const),
  );
  it.each(matrix)(
    'retries only transient errors, and only if not performed or idempotent (reason %s, performed: %s)',
    (reason, performed) => {
      const error = new LastmileError(reason, 'x', { performed });
      expect(isRetryable(error)).toBe(performed === 'no' && transient.has(reason));
      const isLost = performed !== 'no' && reason === 'CONNECTION_LOST';
      expect(isRetryable(error, true)).toBe(transient.has(reason) || isLost);
    },
  );
});

describe('RATE_LIMITED errors', () => {
  const limited = (retry_after?: string, performed: 'no' | 'unknown' = 'no'): LastmileError =>
    new LastmileError('RATE_LIMITED', 'used up', {
      performed,
      metadata: retry_after === undefined ? {} : { retry_after },
    });

  it.each([
    ['0.02s', 20],
    ['3s', 3000],
    ['never', undefined],
    ['-1s', undefined],
    [undefined, undefined],
  ])('parses retry_after %s as %s ms', (text, ms) => {
    expect(retryAfterMs(limited(text))).toBe(ms);
    expect(retryAfterMs(limited(text, 'unknown'))).toBeUndefined();
  });

  it.each([
    ['1.001s', 1001],
    ['3420s', 3_420_000],
    ['never', undefined],
    [undefined, undefined],
  ])('gives the caller retry_after %s as retryAfterMs %s, even if the key may have been used', (text, ms) => {
    expect(limited(text).retryAfterMs).toBe(ms);
    expect(limited(text, 'unknown').retryAfterMs).toBe(ms);
  });

  const attempts = async (text: string | undefined, withinMs: number): Promise<[number, unknown]> => {
    let made = 0;
    const context = { deadlineAt: performance.now() + withinMs, signal: undefined };
    const attempt = async (): Promise<string> => {
      if (++made === 1) throw limited(text);
      return 'signed';
    };
    const policy = { maxAttempts: 5, backoff: () => 0 };
    const outcome = await withRetries(attempt, policy, context).catch(({ reason }) => reason);
    return [made, outcome];
  };

  it('retries if retry_after fits the deadline, and otherwise fails immediately', async () => {
    expect(await attempts('0.02s', 5000)).toEqual([2, 'signed']);
    expect(await attempts('60s', 5000)).toEqual([1, 'RATE_LIMITED']);
    expect(await attempts(undefined, 5000)).toEqual([1, 'RATE_LIMITED']);
  });
});
