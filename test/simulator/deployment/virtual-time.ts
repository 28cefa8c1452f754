/**
 * Replaces this process's timers and clocks. Time stands still while anything runs or waits for the disk, and moves to
 * the next timer when the event loop is empty. So a run does not depend on the machine's speed.
 *
 * Fake-timer libraries have one date for the whole process, and cannot tell when real I/O has ended.
 */

import { AsyncLocalStorage } from 'node:async_hooks';
import { syncBuiltinESMExports } from 'node:module';
import timerPromises from 'node:timers/promises';

/** A Monday. */
export const START = Date.parse('2030-01-07T09:00:00Z');
const HEARTBEAT_MS = 1000;
const HEARTBEAT_ROUND_MS = 700;
const LONGEST_DELAY_MS = 2 ** 31 - 1;

/** A simulated process. Its timers and promises inherit it. */
export interface Process {
  /** Reads its machine's clock, which may be wrong. */
  wallMs(): number;
  readonly hasExited: boolean;
}

const currentProcess = new AsyncLocalStorage<Process>();
const timers = new Set<Timer>();
let monotonicMs = 0;
let runStartedAt = 0;

class Timer {
  dueAt = 0;
  readonly #process = currentProcess.getStore();
  readonly #callback: () => void;
  readonly delayMs: number;
  readonly #repeats: boolean;

  constructor(callback: () => void, delayMs: number, repeats: boolean) {
    this.#callback = callback;
    // Node treats any other delay as 1 ms.
    this.delayMs = delayMs >= 1 && delayMs <= LONGEST_DELAY_MS ? Math.ceil(delayMs) : 1;
    this.#repeats = repeats;
    this.refresh();
  }

  fire(): void {
    timers.delete(this);
    if (this.#process?.hasExited) return;
    if (this.#repeats) this.refresh();
    currentProcess.run(this.#process, this.#callback);
  }

  refresh(): this {
    this.dueAt = monotonicMs + this.delayMs;
    timers.add(this);
    return this;
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  [Symbol.dispose](): void {
    timers.delete(this);
  }
}

function fireNextTimer(): void {
  let next: Timer | undefined;
  for (const timer of timers) {
    if (next === undefined || timer.dueAt < next.dueAt) next = timer;
  }
  if (next === undefined) return;
  monotonicMs = Math.max(monotonicMs, next.dueAt);
  setImmediate(() => next.fire());
}

/** The correct time, in Unix milliseconds. */
export function trueTime(): number {
  return START + monotonicMs - runStartedAt;
}

export function runAs<T>(process: Process, work: () => T): T {
  return currentProcess.run(process, work);
}

/** Lets time pass, with every timer on time. */
export function sleep<T>(ms: number, value?: T, { signal }: { signal?: AbortSignal } = {}): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = () => {
      timers.delete(timer);
      reject(
        Object.assign(new Error('The operation was aborted'), { name: 'AbortError', code: 'ABORT_ERR' }),
      );
    };
    const wake = () => {
      signal?.removeEventListener('abort', abort);
      resolve(value);
    };
    const timer = new Timer(wake, ms, false);
    if (signal?.aborted) abort();
    else signal?.addEventListener('abort', abort, { once: true });
  });
}

/**
 * Moves every clock forward at once. Each timer that became due then fires once, however long the jump was. The slower
 * ones wait for a round of heartbeats, or they would only ever run while every peer looks dead.
 */
export function jump(ms: number): void {
  monotonicMs += ms;
  for (const timer of timers) {
    if (timer.delayMs > HEARTBEAT_MS) timer.dueAt = Math.max(timer.dueAt, monotonicMs + HEARTBEAT_ROUND_MS);
  }
}

/** Drops all timers, and returns the date to `START`. */
export function resetTime(): void {
  timers.clear();
  runStartedAt = monotonicMs;
}

/** Call this before loading the product, in a process that has no socket or child to keep its event loop busy. */
export function installVirtualTime(): void {
  Date.now = () => currentProcess.getStore()?.wallMs() ?? trueTime();
  globalThis.Date = new Proxy(Date, {
    construct: (target, args, made) => Reflect.construct(target, args.length > 0 ? args : [Date.now()], made),
  });
  performance.now = () => monotonicMs;
  globalThis.setTimeout = (callback, ms, ...args) => new Timer(() => callback(...args), ms, false);
  globalThis.setInterval = (callback, ms, ...args) => new Timer(() => callback(...args), ms, true);
  globalThis.clearTimeout = (timer) => void timers.delete(timer);
  globalThis.clearInterval = globalThis.clearTimeout;
  timerPromises.setTimeout = sleep;
  syncBuiltinESMExports();
  AbortSignal.timeout = (ms) => {
    const controller = new AbortController();
    setTimeout(() => controller.abort(new DOMException('The operation timed out', 'TimeoutError')), ms);
    return controller.signal;
  };
  process.on('beforeExit', fireNextTimer);
}
