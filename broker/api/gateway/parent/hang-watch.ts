/** Notices a gateway that runs but no longer reads its pipe. It answers no client either, and cannot report that. */

const PING_MS = 1_000;
/** Counts ticks instead of time, so that a pause of the broker or of the whole host is no hang. */
const TICKS_TO_HANG = 20;

interface WatchedGateway {
  ping(): void;
  kill(error: Error): void;
}

export class HangWatch {
  readonly #gateway: WatchedGateway;
  /** The ticks since the ping that is not answered yet. */
  #waited: number | undefined;
  #timer: NodeJS.Timeout | undefined;

  constructor(gateway: WatchedGateway) {
    this.#gateway = gateway;
  }

  /** Stays true until the process has exited, which a kill cannot always force. */
  get hasHung(): boolean {
    return (this.#waited ?? 0) >= TICKS_TO_HANG;
  }

  start(): void {
    this.#timer = setInterval(() => this.#tick(), PING_MS).unref();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#waited = undefined;
  }

  answered(): void {
    this.#waited = undefined;
  }

  #tick(): void {
    if (this.#waited === undefined) {
      this.#waited = 0;
      this.#gateway.ping();
      return;
    }
    this.#waited++;
    if (this.#waited !== TICKS_TO_HANG) return;
    this.#gateway.kill(new Error(`did not respond for ${(TICKS_TO_HANG * PING_MS) / 1000} seconds`));
  }
}
