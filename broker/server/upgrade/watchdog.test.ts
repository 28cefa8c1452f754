import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { BrokerSupervisor } from './supervisor.ts';
import { Watchdog, watchdogTimeoutMs } from './watchdog.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function supervised(watchdogMs: number) {
  const notify = vi.fn();
  const paths = { configPath: '', installed: '', program: '' };
  const supervisor = new BrokerSupervisor({ ...paths, sockets: new Map(), notify, watchdogMs, log: vi.fn() });
  const sentDuring = (ms: number) => {
    notify.mockClear();
    vi.advanceTimersByTime(ms);
    return notify.mock.calls.flat();
  };
  const settle = () => supervisor.link.post({ type: 'settled', stopLimitMs: 600_000, answersPing: true });
  return { supervisor, notify, sentDuring, settle };
}

it.each([
  [undefined, 60_000],
  ['soon', 60_000],
  ['5000000', 5_000],
  ['0', 0],
  ['18446744073709551615', 0],
])('WATCHDOG_USEC=%s gives a timeout of %d ms, and is not inherited', (value, timeoutMs) => {
  const env = { WATCHDOG_USEC: value, WATCHDOG_PID: '1' };
  expect([watchdogTimeoutMs(env), env]).toEqual([timeoutMs, {}]);
});

it('the watchdog is armed only once the broker is ready, and not during a long stop', () => {
  const { supervisor, notify, sentDuring, settle } = supervised(60_000);
  expect(sentDuring(300_000)).toEqual([]);
  settle();
  expect(notify).toHaveBeenLastCalledWith({ WATCHDOG_USEC: '60000000' });
  expect(sentDuring(60_000)).toEqual(Array(4).fill({ WATCHDOG: '1' }));
  supervisor.stop();
  settle();
  supervisor.link.post({ type: 'pong' });
  expect(notify.mock.calls.flat().slice(4)).toEqual([{ WATCHDOG_USEC: '0' }, { STOPPING: '1' }]);
  expect(sentDuring(300_000)).toEqual([]);
});

it('a timeout of 0 leaves the watchdog off', () => {
  const { sentDuring, settle } = supervised(0);
  settle();
  expect(sentDuring(300_000)).toEqual([]);
});

it('answers of a broker that no longer serves do not feed the watchdog', () => {
  const notify = vi.fn();
  const watchdog = new Watchdog(60_000, notify);
  const replaced = { send: vi.fn() };
  watchdog.watch(replaced);
  watchdog.watch({ send: vi.fn() });
  vi.advanceTimersByTime(60_000);
  watchdog.onAnswer(replaced);
  expect(replaced.send).not.toHaveBeenCalled();
  expect(notify).not.toHaveBeenCalledWith({ WATCHDOG: '1' });
});
