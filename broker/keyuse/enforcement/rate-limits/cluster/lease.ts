/**
 * One broker's lease on part of a shared limit, for one subject. It is spent from memory and refilled through the
 * journal before it runs out.
 */

import type { Limit } from '../../../../../policy/decision.ts';
import type { Cluster } from '../../../../state/cluster/cluster.ts';
import type { Port } from '../../../../state/sqlite/port.ts';
import {
  type LeaseRequest,
  leaseMs,
  MAX_LEASE_SHARE,
  type WindowRows,
} from '../../../../state/tables/window-rows.ts';
import type { RowAges } from './row-ages.ts';

export interface LeaseContext {
  readonly store: Pick<Port<WindowRows>, 'lease'>;
  /** The local replica. */
  readonly copy: Pick<WindowRows, 'rows'>;
  readonly ages: RowAges;
  readonly cluster: Pick<Cluster, 'writeBlockedReason' | 'announce'>;
  readonly holder: string;
  /** Returns monotonic milliseconds. */
  readonly now: () => number;
  /** Leases waiting for other brokers to return capacity. Each gets `checkRecall` when the replica changes. */
  readonly recalling: Set<Lease>;
  readonly onFailure: (error: unknown) => void;
}

/** Releases a charge. Call it at most once, and only if the operation provably did not run. */
export type Undo = () => void;

/** The uses that one lease request reports. */
interface Batch {
  used: number;
  /** The amount that was released after it had been reported. */
  unspent: number;
  spentIn?: number | undefined;
}

/** The minimum lease, in uses and as a share of `max`. A crash loses a lease for one window. */
const MIN_USES = 4;
const MIN_SHARE = 1 / 1000;
/** A lease that is half spent within this time doubles in size. */
const GROW_WITHIN_MS = 1000;
/** How long a recall waits for other brokers, and the minimum interval between recalls. */
const RECALL_MS = 1000;
/** Usage within this fraction of a window is merged into one row. */
const ROW_SHARE = 1 / 64;
const MAX_TRIES = 8;

export class Lease {
  readonly #parts: LeaseContext;
  readonly #subject: string;
  #limit: Limit;
  /** The amount that the last response granted, and the remainder of it. */
  #held = 0;
  #left = 0;
  #untilMs = Number.NEGATIVE_INFINITY;
  #wants = 0;
  /** The total amount that waiting requests need. */
  #needs = 0;
  #waiting = 0;
  #batch: Batch = { used: 0, unspent: 0 };
  readonly #withUnspent = new Set<Batch>();
  #inFlight: Promise<void> | undefined;
  #requestedAt = Number.NEGATIVE_INFINITY;
  #usedAt: number;
  #isRecalled = false;
  #recall: (PromiseWithResolvers<void> & { readonly untilMs: number }) | undefined;
  #recalled = { upTo: 0, at: Number.NEGATIVE_INFINITY };

  constructor(parts: LeaseContext, limit: Limit, subject: string) {
    this.#parts = parts;
    this.#limit = limit;
    this.#subject = subject;
    this.#usedAt = parts.now();
  }

  get #leaseMs(): number {
    return leaseMs(this.#limit.perMs!);
  }

  /** The amount that can be spent now without a lease request. */
  get left(): number {
    return this.#parts.now() < this.#untilMs ? this.#left : 0;
  }

  /** Spends from the lease, or returns undefined if it holds too little. `limit` comes from the current policy. */
  take(limit: Limit, amount: number): Undo | undefined {
    if (limit.max < this.#limit.max) this.recalled();
    this.#limit = limit;
    this.#usedAt = this.#parts.now();
    const least = Math.max(this.#wants, MIN_USES * amount, limit.max * MIN_SHARE);
    this.#wants = Math.ceil(Math.min(least, limit.max * MAX_LEASE_SHARE));
    if (this.#isRecalled || this.left < amount) return undefined;
    const batch = this.#batch;
    this.#left -= amount;
    batch.used += amount;
    this.#refill();
    return () => {
      if (batch === this.#batch) {
        batch.used -= amount;
        this.#left += amount;
      } else {
        batch.unspent += amount;
        this.#withUnspent.add(batch);
      }
    };
  }

  /** Call it if `take` fails. Returns the ms to wait if the limit is exhausted. @throws Failure STATE_UNAVAILABLE */
  async takeAfterRefill(limit: Limit, amount: number): Promise<Undo | number> {
    this.#needs += amount;
    this.#waiting++;
    try {
      for (let tries = 0; tries < MAX_TRIES; tries++) {
        const next = this.#inFlight ?? this.#recall?.promise ?? this.#requestCapacity(amount);
        if (typeof next === 'number') return next;
        await next;
        const undo = this.take(limit, amount);
        if (undo !== undefined) return undo;
      }
      // Other requests took the capacity every time.
      return this.#capacity(amount).waitMs ?? 1;
    } finally {
      this.#needs -= amount;
      this.#waiting--;
    }
  }

  /** Returns the lease because another broker needs the capacity. */
  recalled(): void {
    this.#wants = 0;
    this.#isRecalled = this.#held > 0 || this.#inFlight !== undefined;
    this.#refill();
  }

  /** Ends the recall once the other brokers have responded or it has timed out. */
  checkRecall(): void {
    const recall = this.#recall!;
    const isAnswered = this.#capacity(0).others.every(({ number }) => number > this.#recalled.upTo);
    if (isAnswered || this.#parts.now() >= recall.untilMs) this.#endRecall();
  }

  /** Renews a lease in use and returns an idle one. Call it every second. True if the lease can be discarded. */
  maintain(): boolean {
    if (this.#inFlight !== undefined || this.#waiting > 0) return false;
    const now = this.#parts.now();
    const isIdle = now - this.#usedAt >= this.#leaseMs;
    // By then, any usage that could not be reported has left the window.
    if (isIdle && now >= this.#untilMs + this.#limit.perMs!) return true;
    const isDue = this.#held > 0 && now >= this.#untilMs - this.#leaseMs / 2;
    if (!isDue && this.#withUnspent.size === 0) {
      this.#refill();
      return (
        this.#held === 0 &&
        this.#inFlight === undefined &&
        (isIdle || this.#untilMs === Number.NEGATIVE_INFINITY)
      );
    }
    if (this.#parts.cluster.writeBlockedReason !== undefined) return false;
    this.#wants = isIdle ? 0 : Math.ceil(this.#wants / 2);
    this.#left = Math.min(this.#left, 2 * this.#wants);
    this.#request(false).catch(this.#parts.onFailure);
    return false;
  }

  /** Returns the lease. Never rejects. */
  async close(): Promise<void> {
    this.#endRecall();
    while (this.#inFlight !== undefined) await this.#inFlight.catch(this.#parts.onFailure);
    this.#left = 0;
    this.#wants = 0;
    if (this.#held + this.#withUnspent.size > 0) await this.#request(false).catch(this.#parts.onFailure);
  }

  /** Computes the window's capacity from the local replica. This broker's own unspent lease counts as free. */
  #capacity(amount: number) {
    const { ages, copy, holder } = this.#parts;
    const window = ages.windowOf({ limit: this.#limit, subject: this.#subject });
    const rows = copy
      .rows(window)
      .map((row) =>
        row.holder === holder
          ? { ...row, holder: null, amount: Math.min(row.amount, this.#batch.used) }
          : row,
      );
    const others = rows.filter((row) => row.holder !== null);
    const spent = rows.filter((row) => row.holder === null);
    return {
      others,
      waitMs: ages.waitFor(amount, window, rows),
      isSpent: ages.waitFor(amount, window, spent) !== undefined,
    };
  }

  /** Returns a promise for a lease request, or the milliseconds to wait if a request would not help. */
  #requestCapacity(amount: number): Promise<void> | number {
    const { cluster, now, recalling } = this.#parts;
    const { others, waitMs, isSpent } = this.#capacity(amount);
    const hasNews = this.#batch.used + this.#withUnspent.size > 0;
    // Without the database, the replica cannot show returned capacity. Send the request, which then fails at once.
    if (waitMs === undefined || cluster.writeBlockedReason !== undefined || hasNews)
      return this.#request(false);
    // Do not wait again for a broker that has already ignored a recall.
    const upTo = others.at(-1)?.number ?? 0;
    if (isSpent || upTo <= this.#recalled.upTo) return waitMs;
    const pauseMs = this.#recalled.at + RECALL_MS - now();
    if (pauseMs > 0) return Math.min(waitMs, Math.ceil(pauseMs));
    this.#recalled = { upTo, at: now() };
    const recall = { ...Promise.withResolvers<void>(), untilMs: now() + RECALL_MS };
    this.#recall = recall;
    recalling.add(this);
    return this.#request(true);
  }

  #endRecall(): void {
    this.#recall?.resolve();
    this.#recall = undefined;
    this.#parts.recalling.delete(this);
  }

  #refill(): void {
    const isHalfSpent = this.#batch.used > 0 && 2 * this.#left <= this.#held;
    if (!(isHalfSpent || this.#isRecalled) || this.#inFlight !== undefined) return;
    const { cluster, now, onFailure } = this.#parts;
    if (cluster.writeBlockedReason !== undefined) return;
    if (now() - this.#requestedAt < GROW_WITHIN_MS) {
      this.#wants = Math.ceil(Math.min(2 * this.#wants, this.#limit.max * MAX_LEASE_SHARE));
    }
    this.#request(false).catch(onFailure);
  }

  /** Sends a lease request. Only one may be in flight. @throws Failure STATE_UNAVAILABLE */
  #request(isRecall: boolean): Promise<void> {
    const { ages, cluster, holder, now, store } = this.#parts;
    const wasRecalled = this.#isRecalled;
    this.#isRecalled = false;
    this.#left = wasRecalled ? 0 : this.left;
    const reported = this.#batch;
    const request: LeaseRequest = {
      ...ages.windowOf({ limit: this.#limit, subject: this.#subject }),
      holder,
      used: reported.used,
      keeps: this.#left,
      needs: this.#needs,
      wants: wasRecalled ? 0 : this.#wants,
      unspent: this.#takeUnspent(),
      joinsAfter: ages.olderThan(this.#limit.perMs! * ROW_SHARE),
      isRecall,
    };
    this.#batch = { used: 0, unspent: 0 };
    const askedAt = now();
    this.#requestedAt = askedAt;
    this.#inFlight = store.lease(request).then(
      ({ held, spentIn }) => {
        this.#inFlight = undefined;
        reported.spentIn = spentIn;
        this.#held = held;
        this.#left = Math.max(0, held - this.#batch.used);
        this.#untilMs = askedAt + this.#leaseMs;
        ages.observe();
        if (isRecall || wasRecalled) cluster.announce();
        this.#refill();
      },
      (error: unknown) => {
        this.#inFlight = undefined;
        // Report these uses again; at worst they count twice. The retained amount keeps its original expiry.
        this.#batch.used += reported.used;
        this.#endRecall();
        throw error;
      },
    );
    return this.#inFlight;
  }

  #takeUnspent(): LeaseRequest['unspent'] {
    const all = [...this.#withUnspent].flatMap(({ spentIn, unspent }) =>
      spentIn === undefined ? [] : [{ spentIn, amount: unspent }],
    );
    for (const batch of this.#withUnspent) batch.unspent = 0;
    this.#withUnspent.clear();
    return all;
  }
}
