import { expect, it, onTestFinished, vi } from 'vitest';
import { Keeper } from './keeper.ts';

it('the keeper waits for a raised hang_limit, and for calls that began before it was lowered', () => {
  vi.useFakeTimers();
  const exit = vi.spyOn(process, 'exit').mockReturnValue(undefined as never);
  onTestFinished(() => void vi.useRealTimers().restoreAllMocks());
  const paths = { configPath: '', installed: '', program: '' };
  const keeper = new Keeper({ ...paths, sockets: new Map(), notify: vi.fn(), log: vi.fn() });
  keeper.link.post({ type: 'settled', stopLimitMs: 40_000 });
  for (const stopLimitMs of [90_000, 50_000]) keeper.link.post({ type: 'stop-limit', stopLimitMs });
  keeper.stop();
  vi.advanceTimersByTime(89_999);
  expect(exit).not.toHaveBeenCalled();
  vi.advanceTimersByTime(1);
  expect(exit).toHaveBeenCalledWith(1);
});
