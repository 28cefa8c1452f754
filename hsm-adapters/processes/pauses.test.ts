import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { FakePauses } from '../../test/fakes/runner/fake-pauses.ts';
import { afterRunning, runningNow } from './pauses.ts';

let host: FakePauses;
beforeEach(() => {
  host = new FakePauses();
});
afterEach(() => host[Symbol.dispose]());

test('the running time omits a pause, even before the next tick has seen it', () => {
  const before = runningNow();
  vi.advanceTimersByTime(1000);
  host.pause(60_000);
  expect(runningNow() - before).toBe(1200);
  vi.advanceTimersByTime(1100);
  expect(runningNow() - before).toBe(2200);
});

test('a timeout waits for the time that a pause has taken, and can be cancelled meanwhile', () => {
  const expire = vi.fn();
  const cancelled = vi.fn();
  afterRunning(5000, expire);
  const cancel = afterRunning(5000, cancelled);
  host.pause(3100);
  vi.advanceTimersByTime(7999);
  expect(expire).not.toHaveBeenCalled();
  cancel();
  vi.advanceTimersByTime(1);
  expect(expire).toHaveBeenCalledOnce();
  expect(cancelled).not.toHaveBeenCalled();
});
