/** Tracks the other brokers by their latest verified heartbeats. */

import { LEADS_LAST_REPORT, type Peer } from '../cluster.ts';
import type { JournalPoll } from '../journal.ts';
import type { Statement, Statements } from './statements.ts';

/** A broker that is silent for this long cannot be leader, and its confirmations are not awaited. */
export const LIVE_MS = 5000;

interface LatestHeartbeat {
  readonly heartbeat: Statement<'heartbeat'>;
  readonly signature: Uint8Array;
  /** On the monotonic clock, in milliseconds. */
  readonly at: number;
  readonly skewMs: number;
}

export class Peers {
  readonly #statements: Statements;
  readonly #now: () => number;
  readonly #latest = new Map<string, LatestHeartbeat>();

  /** @param now returns monotonic milliseconds */
  constructor(statements: Statements, now: () => number) {
    this.#statements = statements;
    this.#now = now;
  }

  /** Accepts the heartbeats that verify and are newer than the known ones, so a replayed heartbeat has no effect. */
  hear(cluster: string, heartbeats: JournalPoll['heartbeats']): void {
    for (const signed of heartbeats) {
      const before = this.#latest.get(signed.origin);
      if (signed.origin === this.#statements.origin) continue;
      if (before !== undefined && Buffer.compare(before.signature, signed.signature) === 0) continue;
      const heartbeat = this.#statements.read('heartbeat', cluster, signed);
      if (typeof heartbeat === 'string' || heartbeat.beat <= (before?.heartbeat.beat ?? -1)) continue;
      const ageMs = Math.max(0, signed.ageMs);
      this.#latest.set(signed.origin, {
        heartbeat,
        signature: signed.signature,
        at: this.#now() - ageMs,
        skewMs: Math.round(heartbeat.time + ageMs - Date.now()),
      });
    }
  }

  get origins(): readonly string[] {
    return [...this.#statements.members().keys()].filter((origin) => origin !== this.#statements.origin);
  }

  heartbeatOf(origin: string): Statement<'heartbeat'> | undefined {
    return this.#latest.get(origin)?.heartbeat;
  }

  get heartbeats(): readonly Statement<'heartbeat'>[] {
    return this.origins.flatMap((origin) => this.heartbeatOf(origin) ?? []);
  }

  isLive(origin: string): boolean {
    return this.#peer(origin).isLive;
  }

  list(): readonly Peer[] {
    return this.origins.map((origin) => this.#peer(origin));
  }

  /** True if no broker listed before this one is eligible to be leader. */
  get isFirst(): boolean {
    for (const origin of this.#statements.members().keys()) {
      if (origin === this.#statements.origin) return true;
      if (this.isLive(origin) && this.heartbeatOf(origin)?.isInTouch === true) return false;
    }
    return false;
  }

  /** True if another broker is eligible to be leader, and does not lead last. */
  get hasPreferredLeader(): boolean {
    const eligible = this.heartbeats.filter(({ origin, isInTouch }) => isInTouch && this.isLive(origin));
    return eligible.some(({ reports }) => reports[LEADS_LAST_REPORT] !== true);
  }

  /** True if more than half of the brokers that have not announced a shutdown are live, counting this one. */
  get isMajority(): boolean {
    const others = this.list().filter(({ hasStopped }) => !hasStopped);
    return 2 * (1 + others.filter(({ isLive }) => isLive).length) > 1 + others.length;
  }

  #peer(origin: string): Peer {
    const latest = this.#latest.get(origin);
    const silentMs = latest === undefined ? Number.POSITIVE_INFINITY : this.#now() - latest.at;
    const hasStopped = latest?.heartbeat.hasStopped ?? false;
    return {
      origin,
      silentMs,
      hasStopped,
      isLive: !hasStopped && silentMs < LIVE_MS,
      version: latest?.heartbeat.inForce ?? 0,
      skewMs: latest?.skewMs ?? 0,
      sentAt: latest?.heartbeat.time ?? 0,
      reports: latest?.heartbeat.reports ?? {},
    };
  }
}
