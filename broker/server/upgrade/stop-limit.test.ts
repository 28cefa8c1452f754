import { readFileSync } from 'node:fs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { parseConfig } from '../config/config.ts';
import { stopLimitOf } from '../serving.ts';
import { BrokerSupervisor } from './supervisor.ts';

it("the systemd unit's stop timeout exceeds the broker's own shutdown timeout, even with the largest hang_limit", () => {
  const configWith = (limit: string) => {
    const token = `{ name: a, module: /m.so, label: a, pin: { file: pin }, hang_limit: ${limit} }`;
    return parseConfig(Buffer.from(`${SMALLEST_CONFIG}tokens: [${token}]`), { file: '/lastmile.yaml' });
  };
  expect(() => configWith('601s')).toThrow('hang_limit');
  const unit = readFileSync(new URL('../../../deploy/systemd/lastmile.service', import.meta.url), 'utf8');
  const minutes = Number(/^TimeoutStopSec=(\d+)min$/m.exec(unit)?.[1]);
  expect(minutes * 60_000).toBeGreaterThan(stopLimitOf(configWith('600s')));
});

it('the supervisor process waits for the longest shutdown timeout that the broker reported, even if a later report is shorter', () => {
  vi.useFakeTimers();
  const exit = vi.spyOn(process, 'exit').mockReturnValue(undefined as never);
  onTestFinished(() => void vi.useRealTimers().restoreAllMocks());
  const paths = { configPath: '', installed: '', program: '', watchdogMs: 0 };
  const keeper = new BrokerSupervisor({ ...paths, sockets: new Map(), notify: vi.fn(), log: vi.fn() });
  keeper.link.post({ type: 'settled', stopLimitMs: 40_000 });
  for (const stopLimitMs of [90_000, 50_000]) keeper.link.post({ type: 'stop-limit', stopLimitMs });
  keeper.stop();
  vi.advanceTimersByTime(89_999);
  expect(exit).not.toHaveBeenCalled();
  vi.advanceTimersByTime(1);
  expect(exit).toHaveBeenCalledWith(1);
});
