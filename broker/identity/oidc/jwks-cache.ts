/** Holds the keys of one issuer, and loads them again: at intervals, and within a bound when a JWT names an unknown one. */

import { isDeepStrictEqual } from 'node:util';
import type { Timers } from '../../../hsm-adapters/processes/child-process.ts';
import { type IssuerKey, readJwks, type SkippedKey } from '../jwt/jwks.ts';
import type { JwksSource } from './issuer.ts';

/** What the old broker of an upgrade has loaded, and how long ago. */
export interface HeldKeys {
  readonly keys: readonly IssuerKey[];
  readonly ageMs: number;
}

interface JwksCacheOptions {
  readonly source: JwksSource;
  /** Gets the JWK Set, within a time limit of its own. */
  readonly load: () => Promise<Uint8Array>;
  readonly timers: Timers;
  /** `keys`, `skipped` or `problem` has changed. */
  readonly changed: () => void;
}

/** Between two loads that JWTs cause, and after one that failed. */
const PAUSE_MS = 10_000;
const MAX_WAITING = 256;

export class JwksCache {
  keys: readonly IssuerKey[] = [];
  /** The keys that the last successful load left out. */
  skipped: readonly SkippedKey[] = [];
  /** Why the last load failed; empty when it did not. */
  problem = '';
  readonly #options: JwksCacheOptions;
  #loading: Promise<void> | undefined;
  #waiting = 0;
  #loadedAt = 0;
  #missedAt = Number.NEGATIVE_INFINITY;
  #cancelRefresh: (() => void) | undefined;
  #cancelExpiry: (() => void) | undefined;
  #isClosed = false;

  /** Loads nothing before `refresh`. */
  constructor(options: JwksCacheOptions, held?: HeldKeys) {
    this.#options = options;
    if (held === undefined) return;
    this.keys = held.keys;
    this.#expireFrom(held.ageMs);
  }

  get held(): HeldKeys {
    return { keys: this.keys, ageMs: this.#options.timers.now() - this.#loadedAt };
  }

  /** Resolves when a load that began after this call has ended, well or not. */
  async refresh(): Promise<void> {
    await this.#loading;
    await this.#shared();
  }

  /** No known key has signed a JWT. Waits for a load, unless there was one lately or too many wait already. */
  async missed(): Promise<void> {
    if (this.#waiting >= MAX_WAITING) return;
    if (this.#loading === undefined) {
      const now = this.#options.timers.now();
      if (now - this.#missedAt < PAUSE_MS) return;
      this.#missedAt = now;
    }
    this.#waiting++;
    await this.#shared();
    this.#waiting--;
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelRefresh?.();
    this.#cancelExpiry?.();
  }

  #shared(): Promise<void> {
    this.#loading ??= this.#load().finally(() => {
      this.#loading = undefined;
    });
    return this.#loading;
  }

  async #load(): Promise<void> {
    const { source, load, timers } = this.#options;
    this.#cancelRefresh?.();
    const skipped: SkippedKey[] = [];
    const found = await load()
      .then((bytes) => readJwks(bytes, (key) => skipped.push(key)))
      .catch((error: Error) => error);
    if (this.#isClosed) return;
    const pauseMs = found instanceof Error ? Math.min(PAUSE_MS, source.refreshMs) : source.refreshMs;
    this.#cancelRefresh = timers.after(pauseMs, () => void this.#shared());
    if (found instanceof Error) return this.#set(this.keys, found.message || 'it cannot be loaded');
    this.#expireFrom(0);
    this.#set(found, '', skipped);
  }

  /** Whoever keeps the JWK Set away must not keep a withdrawn key in force for good. */
  #expireFrom(ageMs: number): void {
    const { source, timers } = this.#options;
    this.#loadedAt = timers.now() - ageMs;
    this.#cancelExpiry?.();
    this.#cancelExpiry = timers.after(Math.max(0, source.maxAgeMs - ageMs), () =>
      this.#set([], this.problem),
    );
  }

  #set(keys: readonly IssuerKey[], problem: string, skipped = this.skipped): void {
    if (isDeepStrictEqual([keys, problem, skipped], [this.keys, this.problem, this.skipped])) return;
    [this.keys, this.problem, this.skipped] = [keys, problem, skipped];
    this.#options.changed();
  }
}
