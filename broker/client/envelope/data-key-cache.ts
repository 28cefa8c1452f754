/** Reuses data keys for a limited time and number of uses. */

import { LastmileError } from '../transport/errors.ts';
import { type CallContext, withinDeadline } from '../transport/retry.ts';
import { CLOCKS, type SvidClocks } from '../transport/svid.ts';
import type { DataKeyCacheOptions } from '../transport/transport.ts';
import type { SaltedVersion } from './settings.ts';

export interface FetchedKey {
  readonly plaintext: Uint8Array;
  readonly wrapped: Uint8Array;
  readonly version: number;
  /** The only envelope version that the key may seal or open. */
  readonly envelopeVersion: SaltedVersion;
  /** False if the key may serve only the call that fetched it. */
  readonly isShared: boolean;
}

/** One request to the broker, and then its key. */
interface Entry {
  readonly id: string;
  readonly fetched: Promise<FetchedKey>;
  readonly askedAt: number;
  readonly askedAtWall: number;
  readonly timer: NodeJS.Timeout;
  key: FetchedKey | undefined;
  /** A call takes its use before the key arrives, so that a burst sends all the requests that it needs at once. */
  usesLeft: number;
  /** The calls that have yet to copy the key. */
  holders: number;
}

export const MAX_CACHED_KEYS = 1000;
/** Node's timers fire immediately above this. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/** A key is wiped once it has left the cache and every call that waited for it has its copy. */
export class DataKeyCache {
  readonly #limits: DataKeyCacheOptions;
  readonly #clocks: SvidClocks;
  /** Oldest first. */
  readonly #entries = new Map<string, Entry>();
  #isClosed = false;

  constructor({ maxAgeMs, maxUses }: DataKeyCacheOptions, clocks: SvidClocks = CLOCKS) {
    this.#limits = { maxAgeMs, maxUses };
    this.#clocks = clocks;
  }

  /**
   * Returns a copy of the key for `id`, which the caller wipes.
   * @param fetch asks the broker, within the deadline of `context`. `isShared` says if the cache wants to keep the key.
   */
  async get(
    id: string,
    context: CallContext,
    fetch: (isShared: boolean) => Promise<FetchedKey>,
  ): Promise<FetchedKey> {
    while (!this.#isClosed) {
      const entry = this.#entries.get(id);
      if (entry === undefined || this.#isTooOld(entry)) {
        return await this.#fetchFirst(id, fetch(this.#limits.maxUses > 1));
      }
      this.#hold(entry);
      try {
        const key = entry.key ?? (await joined(entry.fetched, context));
        if (key === undefined) continue;
        if (key.isShared && !this.#isTooOld(entry)) return copyOf(key);
        break;
      } finally {
        this.#release(entry);
      }
    }
    return await fetch(false);
  }

  /** Wipes the keys whose id starts with `prefix`. */
  forget(prefix: string): void {
    for (const entry of this.#entries.values()) {
      if (entry.id.startsWith(prefix)) this.#remove(entry);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.forget('');
  }

  async #fetchFirst(id: string, fetched: Promise<FetchedKey>): Promise<FetchedKey> {
    const entry = this.#add(id, fetched);
    this.#hold(entry);
    try {
      entry.key = await fetched;
      return copyOf(entry.key);
    } finally {
      if (entry.key?.isShared !== true) this.#remove(entry);
      this.#release(entry);
    }
  }

  #add(id: string, fetched: Promise<FetchedKey>): Entry {
    const replaced = this.#entries.get(id);
    if (replaced !== undefined) this.#remove(replaced);
    const [oldest] = this.#entries.values();
    if (oldest !== undefined && this.#entries.size >= MAX_CACHED_KEYS) this.#remove(oldest);
    const entry: Entry = {
      id,
      fetched,
      askedAt: this.#clocks.now(),
      askedAtWall: this.#clocks.wall(),
      timer: setTimeout(() => this.#remove(entry), Math.min(this.#limits.maxAgeMs, MAX_TIMER_MS)).unref(),
      key: undefined,
      usesLeft: this.#limits.maxUses,
      holders: 0,
    };
    this.#entries.set(id, entry);
    return entry;
  }

  /** The monotonic clock stops while the machine is suspended, and the wall clock can be set back, so both count. */
  #isTooOld({ askedAt, askedAtWall }: Entry): boolean {
    const ageMs = Math.max(this.#clocks.now() - askedAt, this.#clocks.wall() - askedAtWall);
    return ageMs >= this.#limits.maxAgeMs;
  }

  #hold(entry: Entry): void {
    entry.holders++;
    entry.usesLeft--;
    if (entry.usesLeft === 0) this.#remove(entry);
  }

  #release(entry: Entry): void {
    entry.holders--;
    this.#wipeIfUnused(entry);
  }

  #remove(entry: Entry): void {
    clearTimeout(entry.timer);
    if (this.#entries.get(entry.id) === entry) this.#entries.delete(entry.id);
    this.#wipeIfUnused(entry);
  }

  #wipeIfUnused(entry: Entry): void {
    if (entry.holders === 0 && this.#entries.get(entry.id) !== entry) entry.key?.plaintext.fill(0);
  }
}

/** Waits for another call's request. Returns undefined if that call's own deadline or signal ended it. */
export function joined<T>(request: Promise<T>, context: CallContext): Promise<T | undefined> {
  const outcome = request.catch((error: unknown) => {
    if (error instanceof LastmileError && ['DEADLINE_EXCEEDED', 'CANCELLED'].includes(error.reason)) {
      return undefined;
    }
    throw error;
  });
  return withinDeadline(outcome, context, 'no');
}

function copyOf(key: FetchedKey): FetchedKey {
  return { ...key, plaintext: new Uint8Array(key.plaintext) };
}
