import { expect, it, vi } from 'vitest';
import { withdrawOnCancel } from './cancellation.ts';
import { LastmileClient } from './client.ts';
import { fromServiceError } from './transport/errors.ts';

const failingClient = (...opened) =>
  new LastmileClient({
    openedApprovals: new Set(opened),
    unary: () => Promise.reject(fromServiceError({ code: 12, details: '' })),
  });

it.each([
  [true, ['a1'], [[expect.stringContaining('could not withdraw')]]],
  [true, [], []],
  [false, ['a1'], []],
])(
  'warns of a failed withdrawal only if the job was cancelled with approval requests open (cancelled: %s, open: %j)',
  async (isCancelled, opened, lines) => {
    const report = vi.fn();
    const listeners = process.listenerCount('SIGTERM');
    await withdrawOnCancel(failingClient(...opened), report)(isCancelled);
    expect(report.mock.calls).toEqual(lines);
    expect(process.listenerCount('SIGTERM')).toBe(listeners);
  },
);
