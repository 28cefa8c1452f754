import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { expectRemedy } from '../../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../../common/alarms/alarm.ts';
import { OtlpQueue } from './otlp-queue.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** Opens a queue that holds three batches. Each batch counts as ten spans and is its number repeated in ten bytes. */
function open() {
  const posts: (PromiseWithResolvers<unknown> & { readonly batch: number })[] = [];
  const lines: string[] = [];
  const queue = new OtlpQueue({
    signal: 'traces',
    maxBytes: 30,
    log: (_level, message) => void lines.push(message),
    post: (body) => posts[posts.push({ ...Promise.withResolvers(), batch: body[0]! }) - 1]!.promise,
  });
  const answer = async (outcome: unknown, waitMs = 0): Promise<void> => {
    posts.at(-1)!.resolve(outcome);
    await vi.advanceTimersByTimeAsync(waitMs);
  };
  return { queue, posts, lines, answer, add: (batch: number) => queue.add(Buffer.alloc(10, batch), 10) };
}

it('sends one request at a time to a slow collector, and drops and counts the oldest batches', async () => {
  const { queue, posts, answer, add } = open();
  for (let batch = 1; batch <= 100; batch++) add(batch);
  expect(posts).toHaveLength(1);
  expect(warningsOf(queue.alarms())).toEqual([
    expect.stringMatching(/960 spans were dropped.*`telemetry.traces.ratio`.*lower it/),
  ]);
  for (let i = 0; i < 4; i++) await answer({ rejected: 0 });
  expect(posts.map(({ batch }) => batch)).toEqual([1, 98, 99, 100]);
  expect(queue.counts).toEqual({ exported: 40, dropped: { 'queue-full': 960, rejected: 0 } });
  await expectRemedy(
    'telemetry-dropped',
    () => queue.alarms(),
    ({ remedy }) => vi.advanceTimersByTimeAsync(remedy.at(-1).untilMs - Date.now()),
  );
  expect(warningsOf(queue.alarms())).toEqual([]);
});

it('backs off during an hour-long collector outage, logs only its start and end, and then exports the queued traces', async () => {
  const { queue, posts, lines, answer, add } = open();
  for (let second = 0; second < 3600; second++) {
    add(second % 256);
    await answer({ failure: 'ECONNREFUSED' }, 1000);
  }
  expect(posts.length).toBeLessThan(3600 / 4);
  expect(warningsOf(queue.alarms())).toEqual([
    expect.stringMatching(/does not accept traces: ECONNREFUSED; .*: start it/),
  ]);
  await answer({ failure: 'ECONNREFUSED' });
  await vi.advanceTimersToNextTimerAsync();
  for (let i = 0; i < 3; i++) await answer({ rejected: 0 });
  expect(queue.counts).toEqual({ exported: 30, dropped: { 'queue-full': 35_970, rejected: 0 } });
  expect(lines).toEqual(['the collector does not accept telemetry', 'the collector accepts telemetry again']);
});

it.each([400, 401, 404, 413, 500])('does not retry status %i', async (status) => {
  const { queue, posts, answer, add } = open();
  add(1);
  await answer({ failure: `status ${status}`, status }, 60_000);
  expect([posts.length, queue.counts.dropped.rejected]).toEqual([1, 10]);
});

it.each([429, 502, 503, 504])('retries status %i, capping Retry-After at one minute', async (status) => {
  const { posts, answer, add } = open();
  add(1);
  await answer({ failure: `status ${status}`, status, retryAfterMs: 3_600_000 }, 59_999);
  expect(posts).toHaveLength(1);
  await vi.advanceTimersByTimeAsync(1);
  expect(posts.map(({ batch }) => batch)).toEqual([1, 1]);
});

it('never counts more trace spans as dropped than it sent, even if the sending process exits or returns invalid replies', async () => {
  const { queue, posts, answer, add } = open();
  add(1);
  posts[0]!.reject(new Error('the egress process exited'));
  await vi.advanceTimersByTimeAsync(10_000);
  for (const nonsense of [null, 7, { rejected: '1' }, { failure: '\x1b[2J', status: {}, retryAfterMs: 'x' }])
    await answer(nonsense, 10_000);
  expect(warningsOf(queue.alarms())[0]).toContain('traces: ?[2J;');
  await answer({ rejected: 2 ** 50 });
  expect(queue.counts).toEqual({ exported: 0, dropped: { 'queue-full': 0, rejected: 10 } });
});

it('neither retries nor warns about a failed trace batch if the queue was cleared while it was being sent', async () => {
  const { queue, posts, answer, add } = open();
  add(1);
  add(2);
  queue.clear();
  await answer({ failure: 'ECONNREFUSED' }, 60_000);
  expect(warningsOf(queue.alarms())).toEqual([]);
  add(3);
  expect(posts.map(({ batch }) => batch)).toEqual([1, 3]);
});

it.each([401, 413])(
  'reports a collector that answers %i until it accepts a batch, however long the broker is idle',
  async (status) => {
    const { queue, answer, add } = open();
    add(1);
    await answer({ failure: 'refused', status }, 3_600_000);
    await expectRemedy(
      'telemetry-rejected',
      () => queue.alarms(),
      async () => {
        add(2);
        await answer({ rejected: 0 });
      },
    );
  },
);
