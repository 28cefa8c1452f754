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
])(
  'throws the original %s error, not a timeout, if the deadline left almost no time for the retry',
  async (reason, first, second, performed) => {
    await expect(failTwice(failure(reason, first), deadlineExceeded(second))).rejects.toMatchObject({
      reason,
      performed,
      message: 'the cause',
    });
  },
);

it.each([
  [2000, 5000],
  [150, 200],
])(
  "throws DEADLINE_EXCEEDED instead of the first attempt's error if a retry times out after getting %i of the call's %i ms",
  async (leftMs, deadlineAt) => {
    const timeout = deadlineExceeded('unknown');
    await expect(failTwice(failure('BUSY'), timeout, leftMs, deadlineAt)).rejects.toBe(timeout);
  },
);

it.each([
  ['a renewed credential', new Retryable(failure('SVID_EXPIRED'))],
  [
    'waiting out a rate limit',
    new LastmileError('RATE_LIMITED', '', { performed: 'no', metadata: { retry_after: '0.001s' } }),
  ],
])(
  'throws DEADLINE_EXCEEDED if the retry times out after %s, because the first error no longer applies',
  async (_, first) => {
    const timeout = deadlineExceeded('no');
    await expect(failTwice(first, timeout)).rejects.toBe(timeout);
  },
);

it("throws the retry's own error if a retry just before the deadline fails with anything but a timeout", async () => {
  const denial = failure('POLICY_DENIED');
  await expect(failTwice(failure('BUSY'), denial)).rejects.toBe(denial);
});

const stillOpen = new LastmileError('APPROVAL_REQUIRED', 'not yet approved', {
  performed: 'no',
  metadata: { approval: 'a1', state: 'open' },
});

/** Waits for approval through these errors, and then succeeds. */
function waitThrough(errors, deadlineAt = 600_000) {
  vi.spyOn(performance, 'now').mockReturnValue(0);
  const attempt = () => (errors.length > 0 ? Promise.reject(errors.shift()) : Promise.resolve('signed'));
  const context = { deadlineAt, signal: undefined, waitsForApproval: true };
  return withRetries(attempt, { maxAttempts: 2, backoff: () => 0 }, context, true);
}

it.each([
  stillOpen,
  failure('CONNECTION_LOST', 'unknown'),
  failure('BROKER_UNREACHABLE'),
  failure('STATE_UNAVAILABLE'),
  deadlineExceeded('unknown'),
  new Retryable(failure('CREDENTIAL_EXPIRED')),
])('keeps waiting for approval after $reason, beyond maxAttempts', async (error) => {
  expect(await waitThrough([error, error, error])).toBe('signed');
});

it('stops waiting and throws APPROVAL_REQUIRED when the deadline is near', async () => {
  await expect(waitThrough([stillOpen], 2000)).rejects.toBe(stillOpen);
});

it('does not request approval again if an approver rejected the request while the broker was unreachable', async () => {
  const pause = new LastmileError('RATE_LIMITED', 'wait', {
    performed: 'no',
    metadata: { retry_after: '0s', cooldown: 'rejected' },
  });
  await expect(waitThrough([failure('BROKER_UNREACHABLE'), pause])).rejects.toBe(pause);
  expect(await waitThrough([pause])).toBe('signed');
});

it("includes the approval ID in the error if the workload's identity token expires while it waits for approval", async () => {
  const errors = [stillOpen, failure('BROKER_UNREACHABLE'), failure('EVIDENCE_EXPIRED')];
  await expect(waitThrough(errors)).rejects.toMatchObject({
    reason: 'EVIDENCE_EXPIRED',
    performed: 'no',
    message: expect.stringMatching(/own token expired.*a1.*retry the job/),
    metadata: { approval: 'a1' },
  });
});
