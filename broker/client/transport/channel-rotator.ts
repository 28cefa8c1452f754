/** Switches to a channel with a renewed SVID without failing any call. */

import { type Channel, MAX_CONNECT_MS } from './channel.ts';
import type { LastmileError } from './errors.ts';
import type { Svid } from './svid.ts';

/** Delay before retrying an SVID that the broker rejected, while the previous one still works. */
const REJECTED_SVID_RETRY_MS = 5000;

interface RotatorOptions {
  readonly make: (svid: Svid) => Channel;
  readonly diagnose: (channel: Channel) => Promise<LastmileError>;
  /** Returns monotonic milliseconds. */
  readonly now: () => number;
  /** Returns milliseconds since the epoch, for checking certificate validity. */
  readonly wall: () => number;
}

/**
 * A renewed SVID gets a second connection, and calls switch once it is up, so none waits or fails because of it.
 * The old connection is kept only while it is up, its SVID is valid, and all its roots are still in the bundle.
 * Otherwise the switch is immediate, and callers see any error. See transport-renewal.test.ts.
 */
export class ChannelRotator {
  readonly #options: RotatorOptions;
  #channel: Channel;
  /** The channel that is connecting in order to replace `#channel`. */
  #successor: Channel | undefined;
  #refusal: { readonly fingerprint: string; readonly error: LastmileError; readonly at: number } | undefined;
  #isClosed = false;

  constructor(options: RotatorOptions, svid: Svid) {
    this.#options = options;
    this.#channel = options.make(svid);
  }

  get current(): Channel {
    return this.#channel;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** The error from connecting with the newest SVID, if that failed. */
  get refusal(): LastmileError | undefined {
    return this.#refusal?.error;
  }

  /** Starts switching to the newest SVID. Calling it again with the same SVID has no effect. */
  adopt(svid: Svid): void {
    if (this.#isClosed) return;
    if (svid.fingerprint === this.#channel.svid.fingerprint) {
      this.#dropSuccessor();
      this.#refusal = undefined;
    } else if (!this.#channel.canServeAlongside(svid, this.#options.wall())) {
      this.replace(svid);
    } else if (this.#successor?.svid.fingerprint !== svid.fingerprint && !this.#wasJustRefused(svid)) {
      this.#dropSuccessor();
      this.#successor = this.#options.make(svid);
      void this.#promote(this.#successor);
    }
  }

  /** Switches to a new channel without waiting for it to connect. Calls in flight finish on the old one. */
  replace(svid: Svid): void {
    this.#dropSuccessor();
    this.#refusal = undefined;
    const old = this.#channel;
    this.#channel = this.#options.make(svid);
    old.retire();
  }

  close(): void {
    this.#isClosed = true;
    this.#dropSuccessor();
    this.#channel.retire();
  }

  #wasJustRefused(svid: Svid): boolean {
    return (
      this.#refusal?.fingerprint === svid.fingerprint &&
      this.#options.now() < this.#refusal.at + REJECTED_SVID_RETRY_MS
    );
  }

  /** Never rejects. */
  async #promote(channel: Channel): Promise<void> {
    const context = { deadlineAt: performance.now() + MAX_CONNECT_MS, signal: undefined };
    const isUp = (await channel.connect(MAX_CONNECT_MS)) === 'connected';
    if (this.#successor !== channel) return;
    const overLimit = isUp ? await channel.limitRefusal(context) : undefined;
    if (this.#successor !== channel) return;
    if (isUp && overLimit === undefined) {
      const old = this.#channel;
      this.#channel = channel;
      this.#successor = undefined;
      this.#refusal = undefined;
      old.retire();
      return;
    }
    // Otherwise it would keep redialling.
    channel.retire();
    const error = overLimit ?? (await this.#options.diagnose(channel));
    if (this.#successor !== channel) return;
    this.#dropSuccessor();
    this.#refusal = { fingerprint: channel.svid.fingerprint, error, at: this.#options.now() };
  }

  #dropSuccessor(): void {
    this.#successor?.retire();
    this.#successor = undefined;
  }
}
