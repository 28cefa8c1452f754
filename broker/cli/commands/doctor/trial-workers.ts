/** Runs the broker's own supervisor and token worker for `lastmile doctor`, one worker at a time. */

import { isServing, type TokenAdapter, type TokenConfig } from '../../../../hsm-adapters/adapter.ts';
import type { ChildUser } from '../../../../hsm-adapters/processes/child-process.ts';
import type { LoginLedger } from '../../../../hsm-adapters/supervisor/login-ledger.ts';
import { createTokenAdapter } from '../../../../hsm-adapters/supervisor/token-supervisor.ts';

export class TrialWorkers {
  readonly #config: TokenConfig;
  readonly #user: ChildUser | undefined;
  #token: TokenAdapter | undefined;
  #isPinRejected = false;

  constructor(config: TokenConfig, user: ChildUser | undefined) {
    // Errors quote the name and reach the bug report, so it must not come from the token's label.
    this.#config = { ...config, name: 'doctor' };
    this.#user = user;
  }

  /** True if the PIN has changed during the test. Nothing may send it again. */
  get isPinRejected(): boolean {
    return this.#isPinRejected;
  }

  /** Returns the current worker, or replaces it if it has stopped. @throws Error if the new one does not serve */
  async serving(): Promise<TokenAdapter> {
    if (this.#token !== undefined && isServing(this.#token)) return this.#token;
    await this.stop();
    if (this.#isPinRejected) throw new Error('the token no longer accepts the PIN');
    const token = createTokenAdapter({
      config: this.#config,
      user: this.#user,
      ledger: this.#ledger(),
      log: () => undefined,
    });
    this.#token = token;
    return await new Promise((resolve, reject) => {
      const look = (): void => {
        if (token.state === 'starting') return;
        if (isServing(token)) {
          resolve(token);
          return;
        }
        // The advice to unblock the token applies only to a broker.
        const why = token.problem?.summary ?? token.state;
        reject(new Error(`a token worker does not start with the recommended settings: ${why}`));
        // This cancels the supervisor's restart, which would log in again.
        queueMicrotask(() => void token.close());
      };
      token.watch(look);
      look();
    });
  }

  async stop(): Promise<void> {
    await this.#token?.close();
  }

  /** Each supervisor logs in once, so only a rejection needs a record. */
  #ledger(): LoginLedger {
    const nothing = async () => undefined;
    return {
      recordAttempt: async () => 1,
      recordOutcome: async (_serial, _pin, outcome) => {
        if (outcome === 'rejected') this.#isPinRejected = true;
      },
      lookup: async () => 'clear',
      clear: nothing,
      recordFinding: nothing,
      finding: nothing,
      clearFinding: nothing,
      knownSerial: () => undefined,
      rememberSerial: () => undefined,
      devices: () => [],
      rememberDevice: () => undefined,
    };
  }
}
