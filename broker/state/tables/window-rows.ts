/**
 * Stores cluster-wide rate limit windows as spent amounts and leased amounts. Their sum never exceeds `max`.
 *
 * Rows have no timestamps, because clocks differ. They have increasing numbers instead, and each caller states up to
 * which number it has known the rows long enough for them to expire. This is safe, because a row is older than any
 * broker's knowledge of it.
 */

import { EXACT_UP_TO } from '../../../policy/counting/smooth-window.ts';
import type { StateStore } from '../sqlite/database.ts';
import { AbsenceRows, type UsedWindow, type WindowHold } from './absence-rows.ts';

/** The largest lease, as a share of `max`. */
export const MAX_LEASE_SHARE: number = 1 / 8;

/** How long a lease lasts from the broker's request. All Lastmile versions must use the same formula. */
export function leaseMs(perMs: number): number {
  return Math.min(Math.max(perMs / 4, 20_000), 600_000);
}

/** Returns each counter once, with the time for which an absent member's uses of it can count. */
export function usedWindowsOf(windows: readonly Pick<SharedWindow, 'counter' | 'perMs'>[]): UsedWindow[] {
  const periods = new Map<string, number>();
  for (const { counter, perMs } of windows) periods.set(counter, Math.max(perMs, periods.get(counter) ?? 0));
  return [...periods].map(([counter, perMs]) => ({ counter, forMs: perMs + leaseMs(perMs) }));
}

/** The row numbers up to which windows of length `perMs` have expired. */
export interface WindowExpiry {
  readonly perMs: number;
  /** Spent rows up to this number are older than `perMs`. */
  readonly spentUpTo: number;
  /** Leased rows up to this number are older than `perMs` plus `leaseMs`. */
  readonly heldUpTo: number;
}

export interface SharedWindow extends WindowExpiry {
  readonly counter: string;
  readonly subject: string;
  readonly max: number;
}

/** A single use, stored in its own row. */
export interface WindowClaim extends SharedWindow {
  readonly kind: 'window';
  /** Unique among claims. */
  readonly id: string;
  readonly amount: number;
}

/** Reports a lease's usage and requests renewal. Any part that is neither kept nor used is released. */
export interface LeaseRequest extends SharedWindow {
  /** Identifies one run of one broker. */
  readonly holder: string;
  /** The amount used since the last request that got a response. */
  readonly used: number;
  readonly keeps: number;
  /** The amount that waiting requests need. */
  readonly needs: number;
  /** The desired amount. Beyond `needs`, the broker gets at most half of the free capacity. */
  readonly wants: number;
  /** Refunds of amounts reported as `used` whose operations did not run, by `LeaseResult.spentIn`. Never sent twice. */
  readonly unspent: readonly { readonly spentIn: number; readonly amount: number }[];
  /** The used amount is merged into the last spent row if that row began after this number. */
  readonly joinsAfter: number;
  /** Asks the other brokers to return their leases. */
  readonly isRecall: boolean;
}

interface LeaseResult {
  readonly held: number;
  /** Identifies the row that holds `used`. Undefined if that amount cannot be refunded. */
  readonly spentIn: number | undefined;
}

export interface WindowRow {
  readonly number: number;
  readonly amount: number;
  /** The lease holder, or null for a spent row. */
  readonly holder: string | null;
}

interface Oldest {
  readonly perMs: number;
  readonly isHeld: boolean;
  /** The lowest current row number. `began` is the lowest number that any of the rows had before merging. */
  readonly number: number;
  readonly began: number;
}

/** An amount that is unavailable until the absence has reached an age. */
interface Withheld {
  readonly hold: WindowHold;
  readonly amount: number;
  readonly untilAgeMs: number;
}

const OF_WINDOW = 'counter = ? AND subject = ? AND per_ms = ?';
const EXPIRED = 'number <= iif(holder IS NULL, ?, ?)';

export class WindowRows {
  readonly #store: StateStore;

  constructor(store: StateStore) {
    this.#store = store;
  }

  /** Returns the unexpired rows, oldest first. */
  rows(window: SharedWindow): readonly WindowRow[] {
    return this.#store
      .sql(
        `SELECT number, amount, holder FROM window_use WHERE ${OF_WINDOW} AND NOT ${EXPIRED} ORDER BY number`,
      )
      .all(...windowKey(window), window.spentUpTo, window.heldUpTo) as unknown as WindowRow[];
  }

  /** An absent member may have filled the window in lost records, and taken a lease that it could spend later. */
  withheld({ counter, max, perMs }: SharedWindow): readonly Withheld[] {
    const lease = max > EXACT_UP_TO ? Math.ceil(max * MAX_LEASE_SHARE) : 0;
    return new AbsenceRows(this.#store)
      .windowHolds()
      .filter(({ windows }) => windows === undefined || windows.some((one) => one.counter === counter))
      .flatMap((hold) => [
        { hold, amount: max, untilAgeMs: perMs },
        { hold, amount: lease, untilAgeMs: perMs + leaseMs(perMs) },
      ])
      .filter(({ hold, amount, untilAgeMs }) => amount > 0 && hold.agedMs < untilAgeMs);
  }

  /** Returns the limits that have rows. */
  counters(): readonly Pick<SharedWindow, 'counter' | 'perMs'>[] {
    return this.#store
      .sql('SELECT DISTINCT counter, per_ms FROM window_use')
      .all()
      .map((row) => ({ counter: String(row['counter']), perMs: Number(row['per_ms']) }));
  }

  /** Returns the subjects that have rows of a limit. */
  subjects(counter: string, perMs: number): string[] {
    return this.#store
      .sql('SELECT DISTINCT subject FROM window_use WHERE per_ms = ? AND counter = ?')
      .all(perMs, counter)
      .map((row) => String(row['subject']));
  }

  /** Returns the highest row number ever assigned, or 0. */
  lastNumber(): number {
    return Number(
      this.#store.sql("SELECT seq FROM sqlite_sequence WHERE name = 'window_use'").get()?.['seq'] ?? 0,
    );
  }

  /** Returns the oldest spent row and the oldest leased row for each window length. */
  oldest(): readonly Oldest[] {
    return this.#store
      .sql(`SELECT per_ms, holder IS NOT NULL AS held, min(number) AS number, min(coalesce(began, number)) AS began
         FROM window_use GROUP BY 1, 2`)
      .all()
      .map((row) => ({
        perMs: Number(row['per_ms']),
        isHeld: row['held'] === 1,
        number: Number(row['number']),
        began: Number(row['began']),
      }));
  }

  /** Reserves the claim in the caller's transaction. Returns the reason for a refusal, or undefined on success. */
  take(claim: WindowClaim): 'used-up' | undefined {
    if (this.#free(claim) < claim.amount) return 'used-up';
    if (claim.amount > 0) this.#insert(claim, claim.amount, { claim: claim.id });
    return undefined;
  }

  giveBack(claim: WindowClaim): void {
    this.#store
      .sql(`DELETE FROM window_use WHERE ${OF_WINDOW} AND claim = ?`)
      .run(...windowKey(claim), claim.id);
  }

  lease(request: LeaseRequest): LeaseResult {
    return this.#store.transaction(() => {
      for (const { spentIn, amount } of request.unspent)
        this.#store
          .sql(`UPDATE window_use SET amount = max(0, amount - ?) WHERE ${OF_WINDOW} AND began = ?`)
          .run(amount, ...windowKey(request), spentIn);
      const free = this.#free(request);
      const before = this.#store
        .sql(`DELETE FROM window_use WHERE ${OF_WINDOW} AND holder = ? RETURNING amount`)
        .get(...windowKey(request), request.holder);
      // Can be less than reported, if the lease has expired or the report is a retry after a lost response.
      const had = Number(before?.['amount'] ?? 0);
      const kept = Math.min(request.keeps, had);
      const spent = Math.min(request.used, had - kept);
      const spentIn = spent > 0 ? this.#spend(request, spent) : undefined;
      const available = free + had - kept - spent;
      const more = Math.max(request.needs - kept, Math.min(request.wants - kept, Math.ceil(available / 2)));
      const held = kept + Math.max(0, Math.min(available, more));
      if (held > 0) this.#insert(request, held, { holder: request.holder });
      return { held, spentIn: spent === request.used ? spentIn : undefined };
    });
  }

  prune(all: readonly WindowExpiry[]): void {
    this.#store.transaction(() => {
      for (const { perMs, spentUpTo, heldUpTo } of all)
        this.#store
          .sql(`DELETE FROM window_use WHERE per_ms = ? AND ${EXPIRED}`)
          .run(perMs, spentUpTo, heldUpTo);
    });
  }

  /** Deletes expired rows and returns the free capacity, which can be negative after `max` is lowered. */
  #free(window: SharedWindow): number {
    this.#store
      .sql(`DELETE FROM window_use WHERE ${OF_WINDOW} AND ${EXPIRED}`)
      .run(...windowKey(window), window.spentUpTo, window.heldUpTo);
    const row = this.#store
      .sql(`SELECT total(amount) AS taken FROM window_use WHERE ${OF_WINDOW}`)
      .get(...windowKey(window));
    const withheld = this.withheld(window).reduce((sum, { amount }) => sum + amount, 0);
    return window.max - Number(row?.['taken']) - withheld;
  }

  /** A merged row gets the new number, and so expires later. Returns the row's original number. */
  #spend(request: LeaseRequest, amount: number): number {
    const joined = this.#store
      .sql(
        `DELETE FROM window_use WHERE number = (SELECT max(number) FROM window_use WHERE ${OF_WINDOW} AND began > ?)
         RETURNING began, amount`,
      )
      .get(...windowKey(request), request.joinsAfter);
    const began = Number(joined?.['began'] ?? this.lastNumber() + 1);
    this.#insert(request, amount + Number(joined?.['amount'] ?? 0), { began });
    return began;
  }

  #insert(
    window: SharedWindow,
    amount: number,
    of: { holder?: string; claim?: string; began?: number },
  ): void {
    this.#store
      .sql(
        'INSERT INTO window_use (counter, subject, per_ms, amount, holder, claim, began) VALUES (?, ?, ?, ?, ?, ?, ?)',
      )
      .run(...windowKey(window), amount, of.holder ?? null, of.claim ?? null, of.began ?? null);
  }
}

function windowKey({ counter, subject, perMs }: SharedWindow): [string, string, number] {
  return [counter, subject, perMs];
}
