/**
 * Represents state changes as data, so that all changes for one key use commit atomically, in one round trip. A claim
 * is a conditional reservation: if two requests race for the last unit or the same value, one is refused.
 */

import { Failure } from '../../common/errors/failure.ts';
import type { StateStore } from '../sqlite/database.ts';
import { type Port, portOf } from '../sqlite/port.ts';
import { type ApprovalEnding, UseRows } from './approval-uses.ts';
import { type BudgetClaim, BudgetRows } from './budget-rows.ts';
import { type GuardClaim, GuardRows } from './guard-rows.ts';
import { type RequestAttempt, type RequestRow, RequestRows } from './request-rows.ts';
import { type WindowClaim, WindowRows } from './window-rows.ts';

/** A reservation against a budget, a guard, or a small cluster-wide rate limit. */
export type Claim = BudgetClaim | GuardClaim | WindowClaim;

export type Write =
  /** Stores or removes the idempotency record of a request's reservations. */
  | { readonly kind: 'put-request'; readonly row: RequestRow }
  | { readonly kind: 'remove-request'; readonly subject: string; readonly id: Uint8Array }
  /** Fails the whole list with BUSY if another broker has taken over this request. Must come first in the list. */
  | {
      readonly kind: 'own-request';
      readonly subject: string;
      readonly id: Uint8Array;
      readonly by: RequestAttempt;
    }
  /** Only for an operation that provably did not run. Send it once, or it would free another request's claim. */
  | { readonly kind: 'give-back'; readonly claim: Claim }
  /** An exhausted approval becomes approved again, or is closed if it has ended meanwhile. */
  | {
      readonly kind: 'give-uses';
      readonly approval: string;
      readonly numbers: readonly number[];
      readonly ending?: ApprovalEnding | undefined;
    };

export interface Refusal {
  /** The index of the refused claim. */
  readonly claim: number;
  readonly why: NonNullable<ReturnType<BudgetRows['take'] | GuardRows['take']>>;
}

/** A port for atomic writes, which a cluster implements over its journal. */
export interface StateWriter {
  /**
   * Applies all writes or none, and resolves once they are durable. After a rejection they may still have been applied,
   * because the response can be lost. They are never applied later than the rejection.
   */
  write(writes: readonly Write[]): Promise<void>;
}

/** A port for the reservations that a key use makes before it reaches a token. */
export interface ReservationStore extends StateWriter {
  /**
   * Durably reserves all claims with `writes`, or does nothing. A rejected call may have succeeded. Its claims then
   * stay reserved, and only a retry of the same request can use them, through its idempotency record.
   */
  reserve(claims: readonly Claim[], writes: readonly Write[]): Promise<Refusal | undefined>;
  /** A dry run of `reserve`, which returns its refusal and reserves nothing. */
  refusal(claims: readonly Claim[]): Promise<Refusal | undefined>;
}

/** Writes to the broker's SQLite file and, in a cluster, to every replica. */
export class SqliteWriter implements ReservationStore {
  readonly #port: Port<WriteRows>;

  constructor(store: StateStore) {
    this.#port = portOf(WriteRows, store);
  }

  async write(writes: readonly Write[]): Promise<void> {
    if (writes.length > 0) await this.#port.write(writes);
  }

  reserve(claims: readonly Claim[], writes: readonly Write[]): Promise<Refusal | undefined> {
    return this.#port.reserve(claims, writes);
  }

  refusal(claims: readonly Claim[]): Promise<Refusal | undefined> {
    return this.#port.refusal(claims);
  }
}

/** The synchronous operations behind `ReservationStore`. */
export class WriteRows {
  readonly #store: StateStore;
  readonly #requests: RequestRows;
  readonly #budgets: BudgetRows;
  readonly #guards: GuardRows;
  readonly #windows: WindowRows;
  readonly #uses: UseRows;

  constructor(store: StateStore) {
    this.#store = store;
    this.#requests = new RequestRows(store);
    this.#budgets = new BudgetRows(store);
    this.#guards = new GuardRows(store);
    this.#windows = new WindowRows(store);
    this.#uses = new UseRows(store);
  }

  write(writes: readonly Write[]): void {
    this.#store.transaction(() => this.within(writes));
  }

  /** Applies the writes in the caller's open transaction. */
  within(writes: readonly Write[]): void {
    for (const write of writes) this.#apply(write);
  }

  reserve(claims: readonly Claim[], writes: readonly Write[]): Refusal | undefined {
    return this.#catchRollback(() => {
      // Check ownership first, so that a retry is not refused because its own earlier attempt took the last unit.
      this.within(writes.filter(({ kind }) => kind === 'own-request'));
      this.#reserveClaims(claims);
      this.within(writes.filter(({ kind }) => kind !== 'own-request'));
    });
  }

  refusal(claims: readonly Claim[]): Refusal | undefined {
    return this.#catchRollback(() => {
      // Writing to shared tables is safe here, because the transaction is rolled back.
      this.#store.applying(() => this.#reserveClaims(claims));
      throw new Rollback(undefined);
    });
  }

  #catchRollback(body: () => void): Refusal | undefined {
    try {
      this.#store.transaction(body);
      return undefined;
    } catch (error) {
      if (error instanceof Rollback) return error.refusal;
      throw error;
    }
  }

  #reserveClaims(claims: readonly Claim[]): void {
    for (const [i, claim] of claims.entries()) {
      const why =
        claim.kind === 'budget'
          ? this.#budgets.take(claim)
          : claim.kind === 'window'
            ? this.#windows.take(claim)
            : this.#guards.take(claim);
      if (why !== undefined) throw new Rollback({ claim: i, why });
    }
  }

  #apply(write: Write): void {
    switch (write.kind) {
      case 'own-request':
        if (this.#requests.isOvertaken(write.subject, write.id, write.by))
          throw new Failure('BUSY', 'another broker has taken over the same request');
        return;
      case 'put-request':
        this.#requests.put(write.row);
        return;
      case 'remove-request':
        this.#requests.remove(write.subject, write.id);
        return;
      case 'give-back':
        if (write.claim.kind === 'budget') this.#budgets.giveBack(write.claim);
        else if (write.claim.kind === 'window') this.#windows.giveBack(write.claim);
        else this.#guards.giveBack(write.claim);
        return;
      case 'give-uses':
        this.#uses.give(write.approval, write.numbers, write.ending);
        return;
    }
  }
}

/** Thrown to roll back a transaction, with the refusal as its result. */
class Rollback extends Error {
  readonly refusal: Refusal | undefined;
  constructor(refusal: Refusal | undefined) {
    super('nothing was reserved');
    this.refusal = refusal;
  }
}
