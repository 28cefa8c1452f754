/** Implements rate limits with fixed windows, each of which starts at its first use. */

import type { UsageSpan } from './smooth-window.ts';

export interface FixedWindow {
  consumed: number;
  readonly endMs: number;
}

export class FixedWindowCounter {
  readonly #perMs: number;
  #window: FixedWindow | undefined;

  /** Restores `history` as one window from its earliest use, which may deny too much for at most `perMs`. */
  constructor(perMs: number, history: readonly UsageSpan[] = [], nowMs = 0) {
    this.#perMs = perMs;
    if (history.length === 0) return;
    const firstMs = Math.min(nowMs, ...history.map(({ startMs }) => startMs));
    // A span that started more than `perMs` ago may still have uses in the current window.
    const startMs = Math.max(firstMs, Math.floor(nowMs) - perMs + 1);
    this.#window = {
      consumed: history.reduce((sum, { amount }) => sum + amount, 0),
      endMs: startMs + perMs,
    };
  }

  /** See `SmoothWindow.waitFor`. */
  waitFor(amount: number, max: number, nowMs: number): number | undefined {
    if (amount > max) return Number.POSITIVE_INFINITY;
    const window = this.#openAt(nowMs);
    if (window === undefined || window.consumed + amount <= max) return undefined;
    return Math.ceil(window.endMs - nowMs);
  }

  /** Returns the current window, and starts a new one if the last has ended. */
  windowAt(nowMs: number): FixedWindow {
    let window = this.#openAt(nowMs);
    if (window === undefined) {
      window = { consumed: 0, endMs: Math.ceil(nowMs) + this.#perMs };
      this.#window = window;
    }
    return window;
  }

  isIdle(nowMs: number): boolean {
    return this.#openAt(nowMs) === undefined;
  }

  /** A window whose uses were all released counts as not started. */
  #openAt(nowMs: number): FixedWindow | undefined {
    const window = this.#window;
    return window !== undefined && window.consumed > 0 && nowMs < window.endMs ? window : undefined;
  }
}
