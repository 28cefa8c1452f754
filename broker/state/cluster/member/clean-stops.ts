/**
 * Lets a broker skip, after a failover, the members that it knows to have been stopped until then.
 *
 * It is a lease. A broker *excuses* a stopped member in its heartbeat, and relies on that once a later poll still shows
 * the member stopped. A starting member sends a heartbeat, and appends nothing while a later poll shows a peer that
 * excuses it. Both write before they read, so at least one of them sees the other.
 */

import type { Peers } from './peers.ts';
import type { Statement } from './statements.ts';

/** The longest gap between a broker's last heartbeat and its first sight of the new primary. */
const LEASE_MS = 60_000;
/** A silent peer's excuse binds the starting member a little longer than the peer relies on it. */
export const BINDING_MS = LEASE_MS + 5000;

interface Excuses {
  /** By origin, the number of the heartbeat that announced the stop. */
  readonly beats: ReadonlyMap<string, number>;
  /** When the heartbeat with these excuses was sent, in monotonic milliseconds. */
  readonly at: number;
}

const NONE: Excuses = { beats: new Map(), at: Number.NEGATIVE_INFINITY };

export class CleanStops {
  readonly #peers: Peers;
  readonly #now: () => number;
  #published = NONE;
  #followed = NONE;
  #excused = NONE;

  constructor(peers: Peers, now: () => number) {
    this.#peers = peers;
    this.#now = now;
  }

  /** Runs `send`, which publishes the origins in a heartbeat. `stops` must be part of this broker's history. */
  async publish(
    stops: readonly Statement<'heartbeat'>[],
    send: (origins: string[]) => Promise<void>,
  ): Promise<void> {
    const excuses = { beats: new Map(stops.map(({ origin, beat }) => [origin, beat])), at: this.#now() };
    await send([...excuses.beats.keys()]);
    this.#published = excuses;
  }

  /** Call it after a poll that shows no sign of a rollback. */
  follow(): void {
    this.#followed = this.#published;
  }

  /** True if a member that this broker has excused has started since, and waits to see that withdrawn. */
  get owesWithdrawal(): boolean {
    return [...this.#published.beats.keys()].some((origin) => !this.#isStillStopped(this.#published, origin));
  }

  /** Call it when the epoch changes. A lease covers one failover. */
  enterEpoch(isFailover: boolean): void {
    const isValid = isFailover && this.#now() - this.#followed.at < LEASE_MS;
    this.#excused = isValid ? this.#followed : NONE;
    this.#followed = NONE;
    this.#published = NONE;
  }

  endRecovery(): void {
    this.#excused = NONE;
  }

  isExcused(origin: string): boolean {
    return this.#isStillStopped(this.#excused, origin);
  }

  /** Returns the peers that may still rely on `origin` being stopped. */
  relyingOn(origin: string): readonly string[] {
    return this.#peers
      .list()
      .filter(({ hasStopped, silentMs }) => !hasStopped && silentMs < BINDING_MS)
      .filter((peer) => this.#peers.heartbeatOf(peer.origin)?.excuses?.includes(origin) === true)
      .map((peer) => peer.origin);
  }

  #isStillStopped({ beats }: Excuses, origin: string): boolean {
    return beats.has(origin) && this.#peers.heartbeatOf(origin)?.beat === beats.get(origin);
  }
}
