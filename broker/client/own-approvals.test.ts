import { expect, it, vi } from 'vitest';
import { withdrawOnCancel } from './cancellation.ts';
import { LastmileClient } from './client.ts';
import { fromServiceError } from './transport/errors.ts';

const clientOfOlderBroker = (...opened) =>
  new LastmileClient({
    openedApprovals: new Set(opened),
    unary: () => Promise.reject(fromServiceError({ code: 12, details: '' })),
  });

it('says that an older broker cannot list or withdraw', async () => {
  await expect(clientOfOlderBroker().listApprovals()).rejects.toThrow('too old');
  await expect(clientOfOlderBroker().withdrawApproval('a1')).rejects.toThrow('too old');
});

it.each([
  [true, ['a1'], [[expect.stringContaining('could not withdraw')]]],
  [true, [], []],
  [false, ['a1'], []],
])(
  'reports only a withdrawal that was due and failed (cancelled: %s, opened: %j)',
  async (isCancelled, opened, lines) => {
    const report = vi.fn();
    const listeners = process.listenerCount('SIGTERM');
    await withdrawOnCancel(clientOfOlderBroker(...opened), report)(isCancelled);
    expect(report.mock.calls).toEqual(lines);
    expect(process.listenerCount('SIGTERM')).toBe(listeners);
  },
);
