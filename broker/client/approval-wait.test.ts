import { expect, it, vi } from 'vitest';
import { awaitApproval } from './approval-wait.ts';
import { LastmileError } from './transport/errors.ts';

it.each([
  ['withdrawn', '0.001s', 600_000, 'signed'],
  ['withdrawn', '900s', 600_000, 'RATE_LIMITED'],
  ['withdrawn', '0.001s', 0, 'RATE_LIMITED'],
  ['rejected', '0.001s', 600_000, 'RATE_LIMITED'],
])(
  'the client waits to ask for approval again only after a withdrawal, time permitting (request %s, delay %s, limit %i ms): %s',
  async (how, pause, waitMs, outcome) => {
    const message = `wait before requesting approval again: your last request was ${how}`;
    const paused = new LastmileError('RATE_LIMITED', message, {
      code: 8,
      performed: 'no',
      metadata: { retry_after: pause, cooldown: how },
    });
    const call = vi.fn().mockRejectedValueOnce(paused).mockResolvedValue('signed');
    expect(await awaitApproval(call, {}, waitMs, vi.fn()).catch((error) => error.reason)).toBe(outcome);
  },
);

it.each([
  ['withdrawn', 'other words', 'signed'],
  ['rejected', 'wait before requesting approval again: your last request was withdrawn', 'RATE_LIMITED'],
])('the client follows `cooldown: %s`, whatever the message says', async (cooldown, message, outcome) => {
  const metadata = { retry_after: '0.001s', cooldown };
  const paused = new LastmileError('RATE_LIMITED', message, { performed: 'no', metadata });
  const call = vi.fn().mockRejectedValueOnce(paused).mockResolvedValue('signed');
  expect(await awaitApproval(call, {}, 600_000, vi.fn()).catch((error) => error.reason)).toBe(outcome);
});
