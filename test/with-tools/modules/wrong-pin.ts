import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import type { TokenConfig, TokenInfo } from '../../../hsm-adapters/adapter.ts';
import { type ModuleUnderTest, openToken } from '../../conformance/adapters/module-under-test.ts';
import { FakeLedger } from '../../fakes/tokens/fake-token-worker.ts';

/** The result of starting a token with its configured PIN: the final state, and the token information read before it. */
export interface Login {
  readonly state: string;
  readonly advice: string | undefined;
  readonly info: TokenInfo | undefined;
  readonly attempts: number;
}

export function withWrongPin(config: TokenConfig): TokenConfig {
  const path = join(config.directory, 'wrong-pin');
  writeFileSync(path, '8888888\n', { mode: 0o600 });
  return { ...config, pin: { kind: 'file', path } };
}

/** Starts and stops a token adapter, by default with an empty login ledger. */
export async function logInOnce(
  module: ModuleUnderTest,
  config: TokenConfig,
  ledger: FakeLedger = new FakeLedger(),
): Promise<Login> {
  const before = ledger.events.length;
  const opened = openToken(module, config, ledger);
  const state = await opened.settles();
  const { advice, info } = opened.adapter;
  await opened.adapter.close();
  const attempts = ledger.events.slice(before).filter((event) => event.startsWith('attempt')).length;
  return { state, advice, info, attempts };
}

/** Checks that a rejected PIN is tried only once across restarts without an operator's unblock. */
export async function expectOneTry(module: ModuleUnderTest, config: TokenConfig): Promise<FakeLedger> {
  const ledger = new FakeLedger();
  const attempts: number[] = [];
  for (let start = 0; start < 4; start += 1) {
    const { state, attempts: tried } = await logInOnce(module, config, ledger);
    expect(state).toBe('blocked');
    attempts.push(tried);
  }
  expect(attempts).toEqual([1, 0, 0, 0]);
  return ledger;
}
