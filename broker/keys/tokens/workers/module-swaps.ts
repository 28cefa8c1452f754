/** Has tokens load their PKCS#11 module file again, one after the other: by an operator's command, and when the file has changed. */

import { createHash } from 'node:crypto';
import { createReadStream, existsSync, realpathSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { isServing } from '../../../../hsm-adapters/adapter.ts';
import { lastmile } from '../../../common/command-hint.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { isLoggedIn } from '../../token-keys.ts';
import type { TokenWorker } from './replaceable-token.ts';
import { type SwappingToken, started } from './swapping-token.ts';

/** Why a token can get no fresh worker now, as during a hold; undefined: it can. */
type Obstacle = (token: SwappingToken) => string | undefined;

export class ModuleSwaps {
  readonly #tokens: () => readonly SwappingToken[];
  readonly #log: Log;
  readonly #obstacle: Obstacle;
  readonly #pending = new Set<SwappingToken>();
  /** The module file of each at the last `look`, and whether that version of it has been dealt with, or waits for an `Obstacle`. */
  readonly #seen = new WeakMap<
    SwappingToken,
    { readonly version: string; isHandled: boolean; isWaiting?: boolean }
  >();
  /** Why a worker was not replaced. */
  readonly #failures = new WeakMap<TokenWorker, string>();
  /** The version of the file from whose trial a token went back to this worker. */
  readonly #failedTrials = new WeakMap<TokenWorker, string>();
  readonly #closed = Promise.withResolvers<string>();
  #isClosed = false;
  #work = Promise.resolve();

  constructor(tokens: () => readonly SwappingToken[], log: Log, obstacle: Obstacle) {
    this.#obstacle = obstacle;
    this.#tokens = tokens;
    this.#log = log;
  }

  /** Whether its swap waits or is under way. Afterwards `problem` says how it went. */
  isPending(token: SwappingToken): boolean {
    return this.#pending.has(token);
  }

  /** Empty: the last swap has held, or the file is again what the worker has loaded. */
  problem({ name, current }: SwappingToken): string {
    const why = this.#failures.get(current);
    if (why === undefined) return '';
    return `it keeps its old worker: ${why}. A restart loads ${current.config.module} as it is: see that it works, then ${lastmile`tokens swap-module ${name} --reason '…'`}`;
  }

  /** For `status`; empty: nothing waits. */
  waiting(token: SwappingToken): string {
    const seen = this.#seen.get(token);
    return seen?.isWaiting === true && !seen.isHandled
      ? 'a new module file waits until a fresh worker may log in, and gets its trial then'
      : '';
  }

  /**
   * Replaces a worker for the sake of its PIN. The fresh one loads the module file as it is, so another version gets its trial,
   * and one that has failed there gets no more requests when the caller tries again. `close` does not wait for that trial.
   *
   * @returns why the fresh worker has not taken over for good; undefined: it has
   * @throws Failure CONFLICT when it fails before the swap
   */
  async freshWorker(token: SwappingToken): Promise<string | undefined> {
    if (this.isPending(token)) await Promise.race([this.#work, this.#closed.promise]);
    const version = await versionOf(token);
    if (!isLoggedIn(token) || !(await this.#differs(token)))
      return await (await token.replaceWorker(undefined, 0)).wentBack;
    if (this.#failedTrials.get(token.current) !== version) {
      this.#seen.set(token, { version, isHandled: true });
      const why = await Promise.race([(await token.replaceWorker()).wentBack, this.#closed.promise]);
      if (why === undefined || this.#isClosed) return why;
      this.#failures.set(token.current, why);
      this.#failedTrials.set(token.current, version);
    }
    return this.problem(token);
  }

  /** Begins the swap for these tokens and all others that use one of their files. @returns all of them @throws Failure CONFLICT */
  swap(named: readonly SwappingToken[], trialMs?: number): readonly SwappingToken[] {
    const files = new Set(named.map(fileOf));
    const all = [...new Set([...named, ...this.#tokens().filter((token) => files.has(fileOf(token)))])];
    const obstacles = all.flatMap((token) => {
      const why = this.#obstacle(token);
      return why === undefined ? [] : `token ${token.name}: ${why}`;
    });
    if (obstacles.length > 0) throw new Failure('CONFLICT', `no module is swapped: ${obstacles.join('; ')}`);
    this.#begin(all, trialMs);
    return all;
  }

  /**
   * To be called every few seconds. A file is taken up when it is the same at two looks in a row, so that a package manager has
   * finished, and its digest is not that of what the worker has loaded. Each version is tried once. Never rejects.
   */
  async look(): Promise<void> {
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
      // The swap then fails, and `status` says so.
      return true;
    }
  }

  #begin(wanted: readonly SwappingToken[], trialMs: number | undefined): void {
    const tokens = wanted.filter((token) => !this.isPending(token));
    for (const token of tokens) this.#pending.add(token);
    this.#work = this.#work.then(async () => {
      /** By file: the token at which it failed. The others are spared. */
      const failed = new Map<string, string>();
      for (const token of tokens) {
        const [file, wasLoggedIn] = [fileOf(token), isLoggedIn(token)];
        this.#seen.set(token, { version: await versionOf(token), isHandled: true });
        if (this.#isClosed) return;
        // A hold may have begun while it waited for its turn: that says nothing against the module.
        const obstacle = failed.has(file)
          ? `the module failed at token ${failed.get(file)}`
          : this.#obstacle(token);
        const why =
          obstacle !== undefined
            ? `not tried, because ${obstacle}`
            : await token.replaceWorker(undefined, trialMs).then(
                ({ wentBack }) => wentBack,
                () => token.failure,
              );
        await started(token);
        if (why !== undefined) this.#failures.set(token.current, why);
        if (why !== undefined && wasLoggedIn && obstacle === undefined) failed.set(file, token.name);
        this.#pending.delete(token);
      }
    });
  }

  /** Begins no further swap. */
  close(): void {
    this.#isClosed = true;
    this.#closed.resolve('the broker is ending');
  }
}

function fileOf({ current: { config } }: SwappingToken): string {
  return existsSync(config.module) ? realpathSync(config.module) : config.module;
}

/** Changes whenever the file does. Of one that cannot be looked at it is the error. */
function versionOf({ current }: SwappingToken): Promise<string> {
  return stat(current.config.module).then(({ ino, size, ctimeMs }) => `${ino} ${size} ${ctimeMs}`, String);
}
