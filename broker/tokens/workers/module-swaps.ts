/** Has tokens load their PKCS#11 module file again, one after the other: by an operator's command, and when the file has changed. */

import { createHash } from 'node:crypto';
import { createReadStream, existsSync, realpathSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { isServing } from '../../../hsm-adapters/adapter.ts';
import { lastmile } from '../../advice/command.ts';
import { isLoggedIn } from '../../keys/token-keys.ts';
import type { Log } from '../../telemetry/log.ts';
import type { TokenWorker } from './replaceable-token.ts';
import { type SwappingToken, started } from './swapping-token.ts';

export class ModuleSwaps {
  readonly #tokens: () => readonly SwappingToken[];
  readonly #log: Log;
  readonly #pending = new Set<SwappingToken>();
  /** The module file of each at the last `look`, and whether that version of it has been dealt with. */
  readonly #seen = new WeakMap<SwappingToken, { readonly version: string; isHandled: boolean }>();
  /** Why a worker was not replaced. */
  readonly #failures = new WeakMap<TokenWorker, string>();
  #isClosed = false;
  #work = Promise.resolve();

  constructor(tokens: () => readonly SwappingToken[], log: Log) {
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

  /** Begins the swap for these tokens and all others that use one of their files. @returns all of them */
  swap(named: readonly SwappingToken[], trialMs?: number): readonly SwappingToken[] {
    const files = new Set(named.map(fileOf));
    const all = [...new Set([...named, ...this.#tokens().filter((token) => files.has(fileOf(token)))])];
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
        const why = failed.has(file)
          ? `not tried, because the module failed at token ${failed.get(file)}`
          : await token.replaceWorker(undefined, trialMs).then(
              ({ wentBack }) => wentBack,
              () => token.failure,
            );
        await started(token);
        if (why !== undefined) this.#failures.set(token.current, why);
        if (why !== undefined && wasLoggedIn && !failed.has(file)) failed.set(file, token.name);
        this.#pending.delete(token);
      }
    });
  }

  /** Begins no further swap. */
  close(): void {
    this.#isClosed = true;
  }
}

function fileOf({ current: { config } }: SwappingToken): string {
  return existsSync(config.module) ? realpathSync(config.module) : config.module;
}

/** Changes whenever the file does. Of one that cannot be looked at it is the error. */
function versionOf({ current }: SwappingToken): Promise<string> {
  return stat(current.config.module).then(({ ino, size, ctimeMs }) => `${ino} ${size} ${ctimeMs}`, String);
}
