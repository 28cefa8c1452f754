/** Hot-reloads the tokens' PKCS#11 modules one token at a time, on an operator's command or when the file changes. */

import { createHash } from 'node:crypto';
import { createReadStream, existsSync, realpathSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { isServing, type TokenProblem } from '../../../../hsm-adapters/adapter.ts';
import { hasSharedLogin } from '../../../../hsm-adapters/profiles/token-profile.ts';
import { lastmileLine } from '../../../base/command-hint.ts';
import type { Remedy } from '../../../base/remedy.ts';
import { SerialWork } from '../../../base/serial-work.ts';
import type { Alarm } from '../../../common/alarms/alarm.ts';
import { remedyMetadata } from '../../../common/alarms/remedy-text.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { isLoggedIn } from '../../token-keys.ts';
import type { TokenWorker } from './replaceable-token.ts';
import { type SwappingToken, waitUntilStarted } from './swapping-token.ts';
import { workerAlarm } from './worker-alarm.ts';

/** Returns why a token cannot get a new worker now, such as a login hold, or undefined. */
type Obstacle = (token: SwappingToken) => { readonly text: string; readonly remedy?: Remedy } | undefined;

export class ModuleSwaps {
  readonly #tokens: () => readonly SwappingToken[];
  readonly #log: Log;
  readonly #obstacle: Obstacle;
  readonly #pending = new Set<SwappingToken>();
  /** Each token's module file version at the last `poll`, and whether it was handled or is blocked. */
  readonly #seen = new WeakMap<
    SwappingToken,
    { readonly version: string; isHandled: boolean; isWaiting?: boolean }
  >();
  readonly #failures = new WeakMap<TokenWorker, string>();
  /** The file version whose failed trial caused a rollback to this worker. */
  readonly #failedTrials = new WeakMap<TokenWorker, string>();
  readonly #closed = Promise.withResolvers<string>();
  #isClosed = false;
  readonly #work = new SerialWork();

  constructor(tokens: () => readonly SwappingToken[], log: Log, obstacle: Obstacle) {
    this.#obstacle = obstacle;
    this.#tokens = tokens;
    this.#log = log;
  }

  /** True while the token's swap is queued or running. Afterwards, `problem` reports the result. */
  isPending(token: SwappingToken): boolean {
    return this.#pending.has(token);
  }

  /** Empty if the last swap succeeded, or the file again matches the loaded module. */
  problem(token: SwappingToken): string {
    return this.#failure(token)?.text ?? '';
  }

  alarms(token: SwappingToken): Alarm[] {
    const failure = this.#failure(token);
    const found = failure === undefined ? [] : [workerAlarm('module-swap-failed', token.name, failure)];
    const seen = this.#seen.get(token);
    if (seen?.isWaiting === true && !seen.isHandled) found.push(this.#waitingAlarm(token));
    return found;
  }

  #failure({ name, current }: SwappingToken): TokenProblem | undefined {
    const why = this.#failures.get(current);
    if (why === undefined) return undefined;
    const outcome = hasSharedLogin(current.config) ? 'the module swap failed' : 'it keeps its old worker';
    const { module } = current.config;
    const command = lastmileLine`tokens swap-module ${name} --reason '…'`;
    return {
      summary: `${outcome}: ${why}`,
      remedy: [
        {
          page: 'docs/guides/maintain-tokens.md#update-the-pkcs11-module',
          note: `install a working ${module}, because a restart loads it as it is`,
        },
        { command, when: 'the module file works' },
      ],
      text: `${outcome}: ${why}. A restart loads ${module} as it is: make sure that it works, then run \`${command}\``,
    };
  }

  #waitingAlarm(token: SwappingToken): Alarm {
    const { name } = token;
    if (!hasSharedLogin(token.settings)) {
      return workerAlarm('module-swap-held', name, {
        summary: 'a new module file waits until a fresh worker may log in, and gets its trial then',
        remedy: [
          {
            page: 'docs/guides/maintain-tokens.md#change-a-pin',
            note: 'finish the PIN change, or release the hold',
          },
        ],
      });
    }
    const when = 'the token may be out of service for the swap';
    const swap = lastmileLine`tokens swap-module ${name} --reason '…'`;
    return workerAlarm('module-swap-manual', name, {
      summary: 'a new module file waits, because the token has a shared login',
      remedy: [
        { command: lastmileLine`tokens drain ${name} --wait --reason '…'`, when },
        { command: swap, when: 'the token is drained' },
        { command: lastmileLine`tokens undrain ${name} --reason '…'`, when: 'the swap has succeeded' },
      ],
    });
  }

  /**
   * Replaces a worker after a PIN change. A changed module file gets one trial, which `close` does not wait for.
   * Returns why the new worker was not kept, if it was not. @throws Failure CONFLICT if it fails before the swap
   */
  async freshWorker(token: SwappingToken): Promise<string | undefined> {
    if (this.isPending(token)) await Promise.race([this.#work.settled(), this.#closed.promise]);
    const version = await versionOf(token);
    if (!isLoggedIn(token) || !(await this.#differs(token)))
      return await (await token.replaceWorker(undefined, 0)).rollbackReason;
    if (this.#failedTrials.get(token.current) !== version) {
      this.#seen.set(token, { version, isHandled: true });
      const why = await Promise.race([(await token.replaceWorker()).rollbackReason, this.#closed.promise]);
      if (why === undefined || this.#isClosed) return why;
      this.#failures.set(token.current, why);
      this.#failedTrials.set(token.current, version);
    }
    return this.problem(token);
  }

  /** Also swaps the tokens that share these module files, and returns them all. @throws Failure CONFLICT */
  swap(named: readonly SwappingToken[], trialMs?: number): readonly SwappingToken[] {
    const files = new Set(named.map(fileOf));
    const all = [...new Set([...named, ...this.#tokens().filter((token) => files.has(fileOf(token)))])];
    const obstacles = all.flatMap((token) => {
      const why = this.#obstacle(token);
      return why === undefined ? [] : `token ${token.name}: ${why.text}`;
    });
    if (obstacles.length > 0) {
      throw new Failure('CONFLICT', `no module is swapped: ${obstacles.join('; ')}`, {
        metadata: remedyMetadata(all.flatMap((token) => this.#obstacle(token)?.remedy ?? [])),
        because: 'token-state',
      });
    }
    this.#begin(all, trialMs);
    return all;
  }

  /**
   * Call every few seconds. Swaps once a changed file is stable across two polls, so that a package manager has
   * finished writing. Tries each file version once. Never rejects.
   */
  async poll(): Promise<void> {
    const changed: SwappingToken[] = [];
    for (const token of this.#tokens()) {
      if (!isServing(token) || this.isPending(token)) continue;
      const version = await versionOf(token);
      const seen = this.#seen.get(token);
      if (seen?.version !== version) this.#seen.set(token, { version, isHandled: false });
      else if (!seen.isHandled && this.#obstacle(token) !== undefined)
        seen.isWaiting ??= await this.#differs(token);
      else if (!seen.isHandled) {
        seen.isHandled = true;
        if (await this.#differs(token)) changed.push(token);
        else this.#failures.delete(token.current);
      }
    }
    this.#begin(changed, undefined);
  }

  async #differs(token: SwappingToken): Promise<boolean> {
    try {
      const digest = createHash('sha256');
      for await (const chunk of createReadStream(fileOf(token))) digest.update(chunk as Buffer);
      return digest.digest('hex') !== token.info?.moduleSha256;
    } catch (error) {
      this.#log('warn', 'the module file cannot be read', { token: token.name, error: String(error) });
      // Treat it as changed, so that the swap fails and `status` reports it.
      return true;
    }
  }

  #begin(wanted: readonly SwappingToken[], trialMs: number | undefined): void {
    const tokens = wanted.filter((token) => !this.isPending(token));
    for (const token of tokens) this.#pending.add(token);
    void this.#work.enqueue(() => this.#swapEach(tokens, trialMs));
  }

  async #swapEach(tokens: readonly SwappingToken[], trialMs: number | undefined): Promise<void> {
    /** The token at which each file failed. The remaining tokens with that file are skipped. */
    const failed = new Map<string, string>();
    for (const token of tokens) {
      const [file, wasLoggedIn] = [fileOf(token), isLoggedIn(token)];
      this.#seen.set(token, { version: await versionOf(token), isHandled: true });
      if (this.#isClosed) return;
      // A hold may have started while this swap was queued. That is not a module failure.
      const obstacle = failed.has(file)
        ? `the module failed at token ${failed.get(file)}`
        : this.#obstacle(token)?.text;
      const why =
        obstacle !== undefined
          ? `not tried, because ${obstacle}`
          : await token.replaceWorker(undefined, trialMs).then(
              ({ rollbackReason: wentBack }) => wentBack,
              () => token.failure,
            );
      await waitUntilStarted(token);
      if (why !== undefined) this.#failures.set(token.current, why);
      if (why !== undefined && wasLoggedIn && obstacle === undefined) failed.set(file, token.name);
      this.#pending.delete(token);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#closed.resolve('the broker is shutting down');
  }
}

function fileOf({ current: { config } }: SwappingToken): string {
  return existsSync(config.module) ? realpathSync(config.module) : config.module;
}

/** Returns a value that changes whenever the file does, or the error if `stat` fails. */
function versionOf({ current }: SwappingToken): Promise<string> {
  return stat(current.config.module).then(({ ino, size, ctimeMs }) => `${ino} ${size} ${ctimeMs}`, String);
}
