import { expect, onTestFinished, test, vi } from 'vitest';
import { FakePauses } from '../../../../test/fakes/runner/fake-pauses.ts';
import type { Call } from '../call.ts';
import { Followers, MAX_PENDING_CALLS, STALL_MS } from './followers.ts';

const call = (port: string, n = 0): Call => ({ port, method: 'put', parameters: [n] });

/** `slow` blocks on its first real call, until `release`. */
async function blocked() {
  const logged: string[] = [];
  const followers = new Followers((_level, message) => void logged.push(message));
  const [entered, gate] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const heard: unknown[][] = [];
  followers.add('slow', async (calls) => {
    heard.push(calls.map(({ parameters }) => parameters[0]));
    if (calls.length === 0) return;
    entered.resolve();
    await gate.promise;
  });
  await followers.notify();
  followers.note(call('slow'));
  const first = followers.notify();
  await entered.promise;
  return { followers, heard, logged, first, gate };
}

test('a slow subscriber to replicated changes does not delay the subscriber for freezes, and delivery completes after both return', async () => {
  const { followers, heard, gate } = await blocked();
  const frozen = Promise.withResolvers<void>();
  followers.add('freezes', () => frozen.resolve());
  followers.note(call('slow', 1));
  const told = followers.notify();
  await frozen.promise;
  expect(await Promise.race([told, 'waiting'])).toBe('waiting');
  expect(heard).toEqual([[], [0]]);
  gate.resolve();
  expect(await told).toBe(true);
  expect(heard).toEqual([[], [0], [1]]);
});

test.each(['resolve', 'reject'] as const)(
  'a subscriber with too many undelivered replicated changes is told to reload its state (outcome of its current callback: %s)',
  async (end) => {
    const { followers, heard, first, gate } = await blocked();
    for (let n = 0; n < MAX_PENDING_CALLS + 2; n++) followers.note(call('slow', n));
    gate[end]();
    await first;
    expect(await followers.notify()).toBe(true);
    expect(heard).toEqual([[], [0], []]);
  },
);

test('redelivers replicated changes to a subscriber whose callback failed, ahead of later changes', async () => {
  const { followers, heard, first, gate } = await blocked();
  followers.note(call('slow', 1));
  gate.reject(new Error('no'));
  expect([await first, await followers.notify()]).toEqual([false, false]);
  expect(heard.at(-1)).toEqual([0, 1]);
});

test("delivery of replicated changes reports failure while a subscriber's callback hangs, and success once it returns", async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const { followers, logged, first, gate } = await blocked();
  vi.advanceTimersByTime(STALL_MS);
  expect([await first, await followers.notify(), logged.length]).toEqual([false, false, 1]);
  gate.resolve();
  await new Promise(setImmediate);
  expect(await followers.notify()).toBe(true);
});

test('a pause of the process does not make a subscriber count as hanging', async () => {
  using pauses = new FakePauses();
  const { logged, first, gate } = await blocked();
  pauses.pause(STALL_MS);
  vi.advanceTimersByTime(STALL_MS);
  gate.resolve();
  expect([await first, logged]).toEqual([true, []]);
});
