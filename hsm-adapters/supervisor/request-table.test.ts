import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { FakePauses } from '../../test/fakes/runner/fake-pauses.ts';
import { WorkerFrame } from '../protocol/worker-frames.ts';
import { RequestTable } from './request-table.ts';

const HANG_LIMIT_MS = 10_000;
const timers = {
  now: () => performance.now(),
  after: (ms, callback) => {
    const timer = setTimeout(callback, ms);
    return () => clearTimeout(timer);
  },
};
let host: FakePauses;
let table: RequestTable;
const hangs = vi.fn();

beforeEach(() => {
  host = new FakePauses();
  hangs.mockClear();
  table = new RequestTable(timers, { cancel: () => undefined, hangs });
});
afterEach(() => host[Symbol.dispose]());

function send(deadlineMs: number) {
  const ended = vi.fn();
  const write = vi.fn();
  const context = { deadline: performance.now() + deadlineMs, sent: () => ended };
  const outcome = table.operation(context, HANG_LIMIT_MS, String, write).catch(({ reason }) => reason);
  return { id: write.mock.calls[0][0], ended, outcome };
}

it.each([
  ['completes it', true, (id) => table.done(WorkerFrame.Done, id, Buffer.alloc(0))],
  ['drops it', false, (id) => table.failed(id, { reason: 'CANCELLED', performed: 'no', message: '' })],
  ['exits', false, () => table.failAll('exited')],
])('reports the end of a call after its deadline, once the worker %s', async (_, isCompleted, end) => {
  const { id, ended, outcome } = send(100);
  vi.advanceTimersByTime(500);
  expect(await outcome).toBe('DEADLINE_EXCEEDED');
  expect(ended).not.toHaveBeenCalled();
  end(id);
  expect(ended.mock.calls).toEqual([[isCompleted]]);
});

it('leaves a pause of the broker out of the hang limit', () => {
  send(100);
  vi.advanceTimersByTime(1000);
  host.pause(60_000);
  vi.advanceTimersByTime(1000);
  expect(hangs).not.toHaveBeenCalled();
  vi.advanceTimersByTime(HANG_LIMIT_MS);
  expect(hangs).toHaveBeenCalledOnce();
});
