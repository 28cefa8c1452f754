/** Arms, feeds and disarms systemd's watchdog on behalf of the serving broker. */

import type { Notify } from '../process/systemd.ts';

const DEFAULT_TIMEOUT_MS = 60_000;
const PINGS_PER_TIMEOUT = 4;
/** The longest delay that `setInterval` accepts. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/** Returns the unit's `WatchdogSec=` or the default, and 0 for none. Removes the variables, which are not for children. */
export function watchdogTimeoutMs(env: NodeJS.ProcessEnv): number {
  const { WATCHDOG_USEC = '' } = env;
  for (const name of ['WATCHDOG_USEC', 'WATCHDOG_PID']) delete env[name];
  if (!/^\d+$/.test(WATCHDOG_USEC)) return DEFAULT_TIMEOUT_MS;
  const timeoutMs = Math.ceil(Number(WATCHDOG_USEC) / 1000);
  return timeoutMs > MAX_TIMEOUT_MS ? 0 : timeoutMs;
}

interface Watched {
  send(message: { readonly type: 'ping' }): void;
}

/**
 * A broker answers a ping from its event loop, so a hung token or database, which a restart would not cure, does not
 * count. Only systemd measures time, on a clock that stops while the machine is suspended.
 */
export class Watchdog {
  readonly #timeoutMs: number;
  readonly #notify: Notify;
  #watched: Watched | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(timeoutMs: number, notify: Notify) {
    this.#timeoutMs = timeoutMs;
    this.#notify = notify;
  }

  isWatching(broker: Watched): boolean {
    return broker === this.#watched;
  }

  /** From now on, only the answers of `broker` feed the watchdog. */
  watch(broker: Watched): void {
    if (this.#timeoutMs === 0) {
      this.disarm();
      return;
    }
    if (this.isWatching(broker)) return;
    clearInterval(this.#timer);
    this.#watched = broker;
    this.#notify({ WATCHDOG_USEC: String(this.#timeoutMs * 1000) });
    this.#timer = setInterval(
      () => broker.send({ type: 'ping' }),
      this.#timeoutMs / PINGS_PER_TIMEOUT,
    ).unref();
  }

  /** Also overrides the unit's own `WatchdogSec=`. */
  disarm(): void {
    clearInterval(this.#timer);
    this.#watched = undefined;
    this.#notify({ WATCHDOG_USEC: '0' });
  }

  onAnswer(from: Watched): void {
    if (this.isWatching(from)) this.#notify({ WATCHDOG: '1' });
  }
}
