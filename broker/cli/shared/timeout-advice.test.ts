import { expect, it } from 'vitest';
import { deadlineExceeded, withRetries } from '../../client/transport/retry.ts';
import { failureReportOf } from './failure.ts';

it.each([
  [200_000, 'limits.max_deadline'],
  [0, 'try again with a longer --timeout'],
])('a timeout with %i ms left gets the hint "%s"', async (leftMs, hint) => {
  const context = { deadlineAt: performance.now() + leftMs, signal: undefined };
  const attempt = () => Promise.reject(deadlineExceeded('unknown'));
  const error = await withRetries(attempt, { maxAttempts: 1, backoff: () => 0 }, context).catch(
    (cause) => cause,
  );
  expect(failureReportOf(error)).toMatchObject({
    reason: 'DEADLINE_EXCEEDED',
    performed: 'unknown',
    advice: expect.stringContaining(hint),
  });
});
