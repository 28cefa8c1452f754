import { afterEach, expect, it, vi } from 'vitest';
import { LastmileError, Retryable } from './errors.ts';
import { deadlineExceeded, withRetries } from './retry.ts';

afterEach(() => vi.restoreAllMocks());

const failure = (reason, performed = 'no') => new LastmileError(reason, 'the cause', { performed });

/** The first attempt fails with `leftMs` to go, and the retry fails at the deadline. */
function failTwice(first, second, leftMs = 3, deadlineAt = 5000) {
  let now = 0;
  vi.spyOn(performance, 'now').mockImplementation(() => now);
  const attempt = () => {
    const isFirst = now === 0;
    now = isFirst ? deadlineAt - leftMs : deadlineAt;
    return Promise.reject(isFirst ? first : second);
  };
  return withRetries(attempt, { maxAttempts: 9, backoff: () => 0 }, { deadlineAt, signal: undefined }, true);
}

it.each([
  ['BROKER_UNREACHABLE', 'no', 'no', 'no'],
  ['BUSY', 'no', 'unknown', 'unknown'],
  ['CONNECTION_LOST', 'unknown', 'no', 'unknown'],
  ['AUDIT_UNAVAILABLE', 'yes', 'unknown', 'yes'],
])('reports %s if the deadline cuts its retry short', async (reason, first, second, performed) => {
  await expect(failTwice(failure(reason, first), deadlineExceeded(second))).rejects.toMatchObject({
    reason,
    performed,
    message: 'the cause',
  });
});

it.each([
  [2000, 5000],
  [150, 200],
])('reports the deadline if the retry had %i of %i ms', async (leftMs, deadlineAt) => {
  const timeout = deadlineExceeded('unknown');
  await expect(failTwice(failure('BUSY'), timeout, leftMs, deadlineAt)).rejects.toBe(timeout);
});

it.each([
  ['a renewed credential', new Retryable(failure('SVID_EXPIRED'))],
  [
    'a refilled limit',
    new LastmileError('RATE_LIMITED', '', { performed: 'no', metadata: { retry_after: '0.001s' } }),
  ],
])('reports the deadline after %s, because the first error no longer applies', async (_, first) => {
  const timeout = deadlineExceeded('no');
  await expect(failTwice(first, timeout)).rejects.toBe(timeout);
});

it('reports any other error of a late retry', async () => {
  const denial = failure('POLICY_DENIED');
  await expect(failTwice(failure('BUSY'), denial)).rejects.toBe(denial);
});
