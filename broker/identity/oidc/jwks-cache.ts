/** Caches one issuer's keys. It reloads them periodically and, with a rate limit, when a JWT uses an unknown key. */

import { isDeepStrictEqual } from 'node:util';
import type { Timers } from '../../../hsm-adapters/processes/child-process.ts';
import { type IssuerKey, readJwks, type SkippedKey } from '../jwt/jwks.ts';
import type { JwksSource } from './issuer.ts';

/** The cached keys and their age, handed over by the old process during an upgrade. */
export interface CachedJwks {
  readonly keys: readonly IssuerKey[];
  readonly ageMs: number;
}

interface JwksCacheOptions {
  readonly source: JwksSource;
  /** Loads the JWK Set. Must enforce its own timeout. */
  readonly load: () => Promise<Uint8Array>;
  readonly timers: Timers;
  /** Called when `keys`, `skipped` or `problem` changes. */
  readonly changed: () => void;
}

/** Minimum interval between loads triggered by JWTs, and the retry delay after a failed load. */
const PAUSE_MS = 10_000;
const MAX_WAITING = 256;

export class JwksCache {
  keys: readonly IssuerKey[] = [];
  skipped: readonly SkippedKey[] = [];
  /** The error from the last load, or empty if it succeeded. */
  problem = '';
  readonly #options: JwksCacheOptions;
  #loading: Promise<void> | undefined;
  #waiting = 0;
  #loadedAt = 0;
  #missedAt = Number.NEGATIVE_INFINITY;
  #cancelRefresh: (() => void) | undefined;
  #cancelExpiry: (() => void) | undefined;
  #isClosed = false;

  /** Nothing is loaded until `refresh` is called. */
  constructor(options: JwksCacheOptions, held?: CachedJwks) {
    this.#options = options;
    if (held === undefined) return;
    this.keys = held.keys;
    this.#expireFrom(held.ageMs);
  }

  get held(): CachedJwks {
    return { keys: this.keys, ageMs: this.#options.timers.now() - this.#loadedAt };
  }

  /** Resolves once a load that started after this call has succeeded or failed. */
  async refresh(): Promise<void> {
    await this.#loading;
    await this.#loadOnce();
  }

  /** Waits for a reload after an unknown key, unless a miss triggered one recently or too many callers wait. */
  async missed(): Promise<void> {
    if (this.#waiting >= MAX_WAITING) return;
    if (this.#loading === undefined) {
      const now = this.#options.timers.now();
      if (now - this.#missedAt < PAUSE_MS) return;
      this.#missedAt = now;
    }
    this.#waiting++;
    await this.#loadOnce();
    this.#waiting--;
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelRefresh?.();
    this.#cancelExpiry?.();
  }

  #loadOnce(): Promise<void> {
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
    this.#cancelRefresh = timers.after(pauseMs, () => void this.#loadOnce());
    if (found instanceof Error) return this.#set(this.keys, found.message || 'it cannot be loaded');
    this.#expireFrom(0);
    this.#set(found, '', skipped);
  }

  /** Expires the keys, so that an attacker who blocks the JWK Set cannot keep a withdrawn key trusted forever. */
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
