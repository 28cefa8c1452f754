/**
 * Limits over time that several brokers count together: what was spent of each, and what brokers hold to spend. Together that is
 * never above `max`.
 *
 * No row has a time, for no two clocks agree. Rows have numbers that only rise, and whoever takes a step says up to which number it
 * has known them for long enough: a row is older than any broker's knowledge of it.
 */

import type { Tables } from './tables.ts';

/** How long a broker may spend what it holds, from the moment at which it asked. Brokers of all versions have to agree on it. */
export function leaseMs(perMs: number): number {
  return Math.min(Math.max(perMs / 4, 20_000), 600_000);
}

/** Up to which number the rows of windows of one length count no longer. */
export interface RunOut {
  readonly perMs: number;
  /** They are older than `perMs`. */
  readonly spentUpTo: number;
  /** They are older than that and `leaseMs`. */
  readonly heldUpTo: number;
}

/** One subject of one limit. */
export interface SharedWindow extends RunOut {
  readonly counter: string;
  readonly subject: string;
  readonly max: number;
}

/** One use, in a row of its own. */
export interface WindowClaim extends SharedWindow {
  readonly kind: 'window';
  /** No other claim has it. */
  readonly id: string;
  readonly amount: number;
}

/** What a broker has made of what it holds, and what it wants to hold. All that it neither keeps nor has used is free again. */
export interface LeaseAsk extends SharedWindow {
  /** One life of one broker. */
  readonly holder: string;
  /** Since the last ask that was answered. */
  readonly used: number;
  readonly keeps: number;
  /** Requests wait for so much. */
  readonly needs: number;
  /** It would like so much, and gets half of what is free at most. */
  readonly wants: number;
  /** Of `used` of earlier asks: what did not run after all, by `Leased.spentIn`. Never sent twice. */
  readonly unspent: readonly { readonly spentIn: number; readonly amount: number }[];
  /** What was used joins the last row where that began after this number. */
  readonly joinsAfter: number;
  /** The others are to give back what they hold. */
  readonly isRecall: boolean;
}

interface Leased {
  readonly held: number;
  /** Undefined: `used` cannot be given back. */
  readonly spentIn: number | undefined;
}

export interface WindowRow {
  readonly number: number;
  readonly amount: number;
  /** Null: it is spent. */
  readonly holder: string | null;
}

interface Oldest {
  readonly perMs: number;
  readonly isHeld: boolean;
  /** The lowest that one of them has, and that one has had. */
  readonly number: number;
  readonly began: number;
}

const OF_WINDOW = 'counter = ? AND subject = ? AND per_ms = ?';
const RUN_OUT = 'number <= iif(holder IS NULL, ?, ?)';

export class WindowRows {
  readonly #store: Tables;

  constructor(store: Tables) {
    this.#store = store;
  }

  /** Those that count, oldest first. */
  rows(window: SharedWindow): readonly WindowRow[] {
    return this.#store
      .sql(
        `SELECT number, amount, holder FROM window_use WHERE ${OF_WINDOW} AND NOT ${RUN_OUT} ORDER BY number`,
      )
      .all(...named(window), window.spentUpTo, window.heldUpTo) as unknown as WindowRow[];
  }

  /** That any row has ever had; 0: there was none. */
  lastNumber(): number {
    return Number(
      this.#store.sql("SELECT seq FROM sqlite_sequence WHERE name = 'window_use'").get()?.['seq'] ?? 0,
    );
  }

  /** For each length of window, of what is spent and of what is held. */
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

  /** Within a transaction. What keeps it from being taken; undefined: it is. */
  take(claim: WindowClaim): 'used-up' | undefined {
    if (this.#free(claim) < claim.amount) return 'used-up';
    if (claim.amount > 0) this.#insert(claim, claim.amount, { claim: claim.id });
    return undefined;
  }

  giveBack(claim: WindowClaim): void {
    this.#store.sql(`DELETE FROM window_use WHERE ${OF_WINDOW} AND claim = ?`).run(...named(claim), claim.id);
  }

  lease(ask: LeaseAsk): Leased {
    return this.#store.transaction(() => {
      for (const { spentIn, amount } of ask.unspent)
        this.#store
          .sql(`UPDATE window_use SET amount = max(0, amount - ?) WHERE ${OF_WINDOW} AND began = ?`)
          .run(amount, ...named(ask), spentIn);
      const free = this.#free(ask);
      const before = this.#store
        .sql(`DELETE FROM window_use WHERE ${OF_WINDOW} AND holder = ? RETURNING amount`)
        .get(...named(ask), ask.holder);
      // Less than it says where its lease has run out, or where an answer got lost and it tells of the same uses again.
      const had = Number(before?.['amount'] ?? 0);
      const kept = Math.min(ask.keeps, had);
      const spent = Math.min(ask.used, had - kept);
      const spentIn = spent > 0 ? this.#spend(ask, spent) : undefined;
      const room = free + had - kept - spent;
      const more = Math.max(ask.needs - kept, Math.min(ask.wants - kept, Math.ceil(room / 2)));
      const held = kept + Math.max(0, Math.min(room, more));
      if (held > 0) this.#insert(ask, held, { holder: ask.holder });
      return { held, spentIn: spent === ask.used ? spentIn : undefined };
    });
  }

  /** Of all limits and subjects. */
  prune(all: readonly RunOut[]): void {
    this.#store.transaction(() => {
      for (const { perMs, spentUpTo, heldUpTo } of all)
        this.#store
          .sql(`DELETE FROM window_use WHERE per_ms = ? AND ${RUN_OUT}`)
          .run(perMs, spentUpTo, heldUpTo);
    });
  }

  /** Negative where `max` has been lowered. */
  #free(window: SharedWindow): number {
    this.#store
      .sql(`DELETE FROM window_use WHERE ${OF_WINDOW} AND ${RUN_OUT}`)
      .run(...named(window), window.spentUpTo, window.heldUpTo);
    const row = this.#store
      .sql(`SELECT total(amount) AS taken FROM window_use WHERE ${OF_WINDOW}`)
      .get(...named(window));
    return window.max - Number(row?.['taken']);
  }

  /** What it joins becomes as young as it is. @returns the number with which its row began */
  #spend(ask: LeaseAsk, amount: number): number {
    const joined = this.#store
      .sql(
        `DELETE FROM window_use WHERE number = (SELECT max(number) FROM window_use WHERE ${OF_WINDOW} AND began > ?)
         RETURNING began, amount`,
      )
      .get(...named(ask), ask.joinsAfter);
    const began = Number(joined?.['began'] ?? this.lastNumber() + 1);
    this.#insert(ask, amount + Number(joined?.['amount'] ?? 0), { began });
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
      .run(...named(window), amount, of.holder ?? null, of.claim ?? null, of.began ?? null);
  }
}

function named({ counter, subject, perMs }: SharedWindow): [string, string, number] {
  return [counter, subject, perMs];
}
