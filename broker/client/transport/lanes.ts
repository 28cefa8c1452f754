/** Changes to a channel with a newer SVID without a failed call. */

import type { LastmileError } from './errors.ts';
import { connected, type Lane } from './lane.ts';
import type { Svid } from './svid.ts';

/** How long a new connection may take to come up beside the one that is in use. */
const CONNECT_LIMIT_MS = 10_000;
/** How long an SVID that the broker refused waits, while the previous one still serves, before it is tried again. */
const TRY_AGAIN_MS = 5000;

/** What the lanes are made by and looked into with. */
interface LaneWorks {
  readonly make: (svid: Svid) => Lane;
  /** Why no connection came up on it. */
  readonly diagnose: (lane: Lane) => Promise<LastmileError>;
  /** Monotonic milliseconds, */
  readonly now: () => number;
  /** and those since the epoch, which certificates are valid in. */
  readonly wall: () => number;
}

/**
 * Which channel calls go over, while the SVID changes. Owned by Connection (connection.ts).
 *
 * A renewed SVID gets a connection of its own *beside* the one in use, and calls go over to it when it is up: none waits for
 * it, and none fails because the broker does not accept the new SVID yet. The old connection is only gone on with while it
 * is up, its own SVID is valid and every root that it trusted is still in the bundle; otherwise the change is at once, and
 * what the broker then says is what callers get. Proven by transport-renewal.test.ts.
 */
export class Lanes {
  readonly #works: LaneWorks;
  #lane: Lane;
  /** Being connected, to take `#lane`'s place. */
  #successor: Lane | undefined;
  #refusal: { readonly fingerprint: string; readonly error: LastmileError; readonly at: number } | undefined;
  #isClosed = false;

  constructor(works: LaneWorks, svid: Svid) {
    this.#works = works;
    this.#lane = works.make(svid);
  }

  get current(): Lane {
    return this.#lane;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Why the newest SVID is not in use though it could be read: no connection came up with it. */
  get refusal(): LastmileError | undefined {
    return this.#refusal?.error;
  }

  /** Takes up `svid`, the newest that could be read; the same one again changes nothing. */
  adopt(svid: Svid): void {
    if (this.#isClosed) return;
    if (svid.fingerprint === this.#lane.svid.fingerprint) {
      this.#dropSuccessor();
      this.#refusal = undefined;
    } else if (!this.#lane.canServeBeside(svid, this.#works.wall())) {
      this.replace(svid);
    } else if (this.#successor?.svid.fingerprint !== svid.fingerprint && !this.#wasJustRefused(svid)) {
      this.#dropSuccessor();
      this.#successor = this.#works.make(svid);
      void this.#promote(this.#successor);
    }
  }

  /** A fresh channel at once, whatever becomes of it; calls in flight come to their end on the old one. */
  replace(svid: Svid): void {
    this.#dropSuccessor();
    this.#refusal = undefined;
    const old = this.#lane;
    this.#lane = this.#works.make(svid);
    old.retire();
  }

  close(): void {
    this.#isClosed = true;
    this.#dropSuccessor();
    this.#lane.retire();
  }

  #wasJustRefused(svid: Svid): boolean {
    return (
      this.#refusal?.fingerprint === svid.fingerprint && this.#works.now() < this.#refusal.at + TRY_AGAIN_MS
    );
  }

  /** Never rejects. */
  async #promote(lane: Lane): Promise<void> {
    const isUp = await connected(lane.client, {
      deadlineAt: performance.now() + CONNECT_LIMIT_MS,
      signal: undefined,
    }).catch(() => false);
    if (this.#successor !== lane) return;
    if (isUp) {
      const old = this.#lane;
      this.#lane = lane;
      this.#successor = undefined;
      this.#refusal = undefined;
      old.retire();
      return;
    }
    // It would dial again and again.
    lane.retire();
    const error = await this.#works.diagnose(lane);
    if (this.#successor !== lane) return;
    this.#dropSuccessor();
    this.#refusal = { fingerprint: lane.svid.fingerprint, error, at: this.#works.now() };
  }

  #dropSuccessor(): void {
    this.#successor?.retire();
    this.#successor = undefined;
  }
}
