/** Enforces limits across a cluster. See docs/concepts/cluster-consistency.md for the guarantees. */

import { randomUUID } from 'node:crypto';
import { EXACT_UP_TO } from '../../../../../policy/counting/smooth-window.ts';
import type { Limit } from '../../../../../policy/decision.ts';
import { Failure } from '../../../../common/errors/failure.ts';
import type { Cluster } from '../../../../state/cluster/cluster.ts';
import type { StateStore } from '../../../../state/sqlite/database.ts';
import { type Port, portOf } from '../../../../state/sqlite/port.ts';
import { type WindowClaim, type WindowRow, WindowRows } from '../../../../state/tables/window-rows.ts';
import {
  type ReservationStore,
  SqliteWriter,
  type Write,
  WriteRows,
} from '../../../../state/tables/writes.ts';
import { budgetClaim, budgetsOf, budgetWaitMs, isBudget } from '../budget-charges.ts';
import type { Charge } from '../charges.ts';
import {
  type Admission,
  asBusy,
  type LimitRefusal,
  longest,
  MAX_SUBJECTS,
  type MemoryLimits,
  tooManySubjects,
  type WindowReader,
} from '../memory-limits.ts';
import { Lease, type LeaseContext, type Undo } from './lease.ts';
import { RowAges } from './row-ages.ts';

interface SharedLimitsOptions {
  /** This broker's own counters, which must also have capacity. Only they enforce `burst`. */
  readonly own: Pick<MemoryLimits, 'consume' | 'refusal'> & WindowReader;
  readonly store: StateStore;
  readonly cluster: Cluster;
  /** Returns monotonic milliseconds. */
  readonly now: () => number;
  /** The maximum number of subjects per leased limit or budget. */
  readonly maxSubjects?: number;
  readonly onError: (message: string, cause: unknown) => void;
}

const MAINTENANCE_MS = 1000;
const PRUNE_MS = 5000;

/** True if every use is written to the journal: budgets, and limits too small to divide among brokers. */
export function isExact({ perMs, max }: Limit): boolean {
  return perMs === undefined || max <= EXACT_UP_TO;
}

export class SharedLimits implements WindowReader {
  readonly #options: SharedLimitsOptions;
  readonly #maxSubjects: number;
  readonly #state: ReservationStore;
  readonly #store: Port<WindowRows>;
  readonly #replica: WindowRows;
  readonly #ages: RowAges;
  readonly #parts: LeaseContext;
  /** Keyed by `familyOf`, then by subject. */
  readonly #leases = new Map<string, Map<string, Lease>>();
  readonly #subscriptions = new DisposableStack();
  readonly #due = { tend: Number.NEGATIVE_INFINITY, prune: Number.NEGATIVE_INFINITY };

  constructor(options: SharedLimitsOptions) {
    const { store, cluster, now, onError } = options;
    this.#options = options;
    this.#maxSubjects = options.maxSubjects ?? MAX_SUBJECTS;
    this.#state = new SqliteWriter(store);
    this.#store = portOf(WindowRows, store);
    this.#replica = new WindowRows(store);
    this.#ages = new RowAges(store, now);
    this.#parts = {
      store: this.#store,
      copy: this.#replica,
      ages: this.#ages,
      cluster,
      holder: randomUUID(),
      now,
      recalling: new Set(),
      onFailure: (error) => {
        // A database outage is logged where it is detected.
        if (!(error instanceof Failure)) onError('shared limits cannot be written', error);
      },
    };
    this.#ages.observe();
    this.#subscriptions.use(cluster.follow(WriteRows, () => this.#ages.observe()));
    this.#subscriptions.use(
      cluster.follow(WindowRows, (calls) => {
        this.#ages.observe();
        for (const call of calls) {
          if (call.method !== 'lease') continue;
          const [{ isRecall, holder, perMs, counter, subject }] = call.parameters;
          if (isRecall && holder !== this.#parts.holder)
            this.#leases
              .get(familyOf({ id: counter, perMs }))
              ?.get(subject)
              ?.recalled();
        }
        for (const lease of this.#parts.recalling) lease.checkRecall();
      }),
    );
    this.#subscriptions.use(cluster.watch(() => this.#maintain()));
  }

  get size(): number {
    return [...this.#leases.values()].reduce((sum, { size }) => sum + size, 0);
  }

  /**
   * Like `MemoryLimits.consume`. Leased limits are charged in memory, and `writes` commit atomically with the charges
   * of exact limits. @throws Failure STATE_UNAVAILABLE or BUSY
   */
  async consume(
    charges: readonly Charge[],
    nowMs: number,
    writes: readonly Write[] = [],
  ): Promise<Admission> {
    const windows = charges.filter(({ limit }) => limit.perMs !== undefined);
    const exact = [...budgetsOf(charges), ...windows.filter(({ limit }) => isExact(limit))];
    const own = await this.#options.own.consume(windows, nowMs);
    if (!own.ok) return (await this.refusal(charges, nowMs)) ?? own;
    const undos: Undo[] = [own.release];
    const release = (): void => {
      for (const undo of undos.splice(0)) undo();
    };
    let admission: Admission | undefined;
    try {
      for (const charge of windows) {
        if (isExact(charge.limit)) continue;
        const taken = this.#takeLeased(charge) ?? (await this.#takeAfterRefill(charge));
        if (typeof taken === 'number') {
          return await this.#preferBudgetRefusal(exhausted(charge.limit, taken), charges);
        }
        undos.push(taken);
      }
      admission =
        exact.length === 0 ? { ok: true, returns: [], release } : await this.#claim(exact, writes, release);
      return admission;
    } catch (cause) {
      throw asBusy('shared limits cannot be written', cause);
    } finally {
      if (admission?.ok !== true) release();
    }
  }

  /** Predicts the refusal of `consume` from the local replica. Leased capacity counts as free. */
  async refusal(charges: readonly Charge[], nowMs: number): Promise<LimitRefusal | undefined> {
    const refusals = [
      await this.#options.own.refusal(charges, nowMs),
      ...charges.map((charge) => this.#windowRefusal(charge)),
    ];
    return longest(refusals);
  }

  subjectsOf(id: string, perMs: number, nowMs: number): string[] {
    return [...this.#options.own.subjectsOf(id, perMs, nowMs), ...this.#replica.subjects(id, perMs)];
  }

  /** As in `refusal`, leased capacity counts as free. */
  waitMs(charge: Charge, nowMs: number): number | undefined {
    const own = this.#options.own.waitMs(charge, nowMs);
    const shared = this.#windowRefusal(charge);
    if (shared === undefined) return own;
    return Math.max(own ?? 0, shared.retryAfterMs ?? Number.POSITIVE_INFINITY);
  }

  /** Returns all leases. Call it after the last `consume`. */
  async close(): Promise<void> {
    this.#subscriptions.dispose();
    const leases = [...this.#leases.values()].flatMap((family) => [...family.values()]);
    await Promise.all(leases.map((lease) => lease.close()));
    this.#leases.clear();
    this.#prune();
  }

  #takeLeased(charge: Charge): Undo | undefined {
    const { limit, subject, amount, formerWindows = [] } = charge;
    for (const id of formerWindows) {
      // Its unspent part counts as used until it is returned.
      const former = this.#leases.get(familyOf({ ...limit, id }))?.get(subject);
      if (former !== undefined && former.left > 0) former.recalled();
    }
    return this.#leaseOf(limit, subject).take(this.#remaining(charge), amount);
  }

  /** Returns the milliseconds to wait if the limit is exhausted. */
  async #takeAfterRefill(charge: Charge): Promise<Undo | number> {
    const { limit, subject, amount } = charge;
    const taken = await this.#leaseOf(limit, subject).takeAfterRefill(this.#remaining(charge), amount);
    if (taken !== Number.POSITIVE_INFINITY || amount > limit.max) return taken;
    return this.#windowRefusal(charge)?.retryAfterMs ?? MAINTENANCE_MS;
  }

  /** Returns the limit, less what its former windows hold. */
  #remaining(charge: Charge): Limit {
    const { limit } = charge;
    if (charge.formerWindows === undefined) return limit;
    const carried = this.#formerRows(charge).reduce((sum, { amount }) => sum + amount, 0);
    return { ...limit, max: Math.max(0, limit.max - carried) };
  }

  #formerRows(charge: Charge): WindowRow[] {
    const { formerWindows = [] } = charge;
    return formerWindows.flatMap((counter) =>
      this.#replica.rows({ ...this.#ages.windowOf(charge), counter }),
    );
  }

  async #claim(exact: readonly Charge[], writes: readonly Write[], release: Undo): Promise<Admission> {
    // Check the local replica first, so that repeated refused requests write nothing to the journal.
    const full =
      this.#options.cluster.writeBlockedReason === undefined
        ? longest(exact.map((charge) => this.#windowRefusal(charge)))
        : undefined;
    if (full !== undefined) return this.#preferBudgetRefusal(full, exact);
    const claims = exact.map((charge) => {
      if (isBudget(charge)) return budgetClaim(charge, this.#maxSubjects);
      const { amount } = charge;
      return {
        kind: 'window',
        ...this.#ages.windowOf({ ...charge, limit: this.#remaining(charge) }),
        id: randomUUID(),
        amount,
      } satisfies WindowClaim;
    });
    const refusal = await this.#state.reserve(claims, writes);
    this.#ages.observe();
    if (refusal === undefined)
      return { ok: true, returns: claims.map((claim) => ({ kind: 'give-back', claim })), release };
    if (refusal.why !== 'used-up') throw tooManySubjects();
    const charge = exact[refusal.claim]!;
    const { limit } = charge;
    if (isBudget(charge)) return { ok: false, limit, retryAfterMs: budgetWaitMs(charge) };
    // If the window is not spent, other brokers have leased it under a policy with a larger limit.
    return this.#preferBudgetRefusal(this.#windowRefusal(charge) ?? exhausted(limit, MAINTENANCE_MS), exact);
  }

  /** Returns a refusal if the spent part of the window leaves no room for the charge. */
  #windowRefusal(charge: Charge): LimitRefusal | undefined {
    if (charge.limit.perMs === undefined) return undefined;
    const window = this.#ages.windowOf(charge);
    const spent = this.#replica.rows(window).filter(({ holder }) => holder === null);
    const waitMs = this.#ages.waitFor(charge.amount, window, [...spent, ...this.#formerRows(charge)]);
    return waitMs === undefined ? undefined : exhausted(charge.limit, waitMs);
  }

  /** Prefers the refusal of a budget that stays exhausted for longer than the window. */
  async #preferBudgetRefusal(refusal: LimitRefusal, charges: readonly Charge[]): Promise<LimitRefusal> {
    const { own, now } = this.#options;
    return longest([await own.refusal(charges.filter(isBudget), now()), refusal]) ?? refusal;
  }

  /** @throws Failure BUSY */
  #leaseOf(limit: Limit, subject: string): Lease {
    const family = this.#leases.getOrInsertComputed(familyOf(limit), () => new Map());
    return family.getOrInsertComputed(subject, () => {
      if (family.size >= this.#maxSubjects) throw tooManySubjects();
      return new Lease(this.#parts, limit, subject);
    });
  }

  #maintain(): void {
    try {
      for (const lease of this.#parts.recalling) lease.checkRecall();
    } catch (error) {
      this.#parts.onFailure(error);
    }
    this.#ages.absences.advance(this.#options.cluster.isLeader).catch(this.#parts.onFailure);
    const now = this.#options.now();
    if (now < this.#due.tend) return;
    this.#due.tend = now + MAINTENANCE_MS;
    for (const [name, family] of this.#leases) {
      for (const [subject, lease] of family) if (lease.maintain()) family.delete(subject);
      if (family.size === 0) this.#leases.delete(name);
    }
    if (now < this.#due.prune) return;
    this.#due.prune = now + PRUNE_MS;
    this.#prune();
  }

  /** Any broker may prune, not only the leader, because the one that has run longest has the best bound on row ages. */
  #prune(): void {
    const { onFailure } = this.#parts;
    try {
      const oldest = this.#replica.oldest();
      if (oldest.length === 0) return;
      const due = oldest.flatMap(({ perMs, isHeld, number }) => {
        const runOut = this.#ages.runOut(perMs);
        return number <= (isHeld ? runOut.heldUpTo : runOut.spentUpTo) ? [runOut] : [];
      });
      if (due.length > 0) this.#store.prune(due).catch(onFailure);
      this.#ages.save(Math.min(...oldest.map(({ began }) => began)));
    } catch (error) {
      onFailure(error);
    }
  }
}

function familyOf({ id, perMs }: Pick<Limit, 'id' | 'perMs'>): string {
  return `${perMs} ${id}`;
}

function exhausted(limit: Limit, waitMs: number): LimitRefusal {
  return { ok: false, limit, retryAfterMs: Number.isFinite(waitMs) ? waitMs : undefined };
}
