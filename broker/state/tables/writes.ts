/**
 * Changes of the state as data: what several rooms change for one use is one list, and durable as a whole or not at all.
 *
 * A store that is reached over a network takes the list in one step, where functions that call each other inside a
 * transaction would hold it open while they are away. What a use may take only while there is room is a claim, which the
 * store checks in that very step: of two who take the last unit or the same value at once, one is refused.
 */

import { Failure } from '../../common/errors/failure.ts';
import type { StateStore } from '../sqlite/database.ts';
import { type Port, portOf } from '../sqlite/port.ts';
import { type ApprovalEnding, UseRows } from './approval-uses.ts';
import { type BudgetClaim, BudgetRows } from './budget-rows.ts';
import { type GuardClaim, GuardRows } from './guard-rows.ts';
import { type RequestRow, RequestRows, type RequestTry } from './request-rows.ts';
import { type WindowClaim, WindowRows } from './window-rows.ts';

/** What a use takes of what never comes back, and of small limits that brokers share. */
export type Claim = BudgetClaim | GuardClaim | WindowClaim;

export type Write =
  /** What a request that carries an id has taken; or that it has taken nothing. */
  | { readonly kind: 'put-request'; readonly row: RequestRow }
  | { readonly kind: 'remove-request'; readonly subject: string; readonly id: Uint8Array }
  /** The whole step is refused with BUSY where another broker has gone on with this request. First of its list. */
  | {
      readonly kind: 'own-request';
      readonly subject: string;
      readonly id: Uint8Array;
      readonly by: RequestTry;
    }
  /** For an operation that provably did not run, and once: a claim that is given back twice is somebody else's. */
  | { readonly kind: 'give-back'; readonly claim: Claim }
  /** Uses of an approval, by their numbers. What was used up is approved again; or closed, where it has ended meanwhile. */
  | {
      readonly kind: 'give-uses';
      readonly approval: string;
      readonly numbers: readonly number[];
      readonly ending?: ApprovalEnding | undefined;
    };

export interface Refusal {
  /** Its place among those that were made. */
  readonly claim: number;
  readonly why: NonNullable<ReturnType<BudgetRows['take'] | GuardRows['take']>>;
}

/** A port: what brokers that share a database implement over that. */
export interface StateWriter {
  /**
   * All of them or none. Resolves when they are durable; when it rejects, they may be all the same: the answer can get lost
   * after the deed. What is not done by then is never done.
   */
  write(writes: readonly Write[]): Promise<void>;
}

/** A port: what a use takes before a token is asked. */
export interface ReservationStore extends StateWriter {
  /**
   * Takes all that is claimed, together with `writes`, or nothing. Undefined: taken, and durable.
   *
   * When it rejects, all of it may be taken, as with `write`: then it stays taken, and nothing is used under it but by the
   * same request, made again, which finds what was written for it.
   */
  reserve(claims: readonly Claim[], writes: readonly Write[]): Promise<Refusal | undefined>;
  /** What `reserve` would refuse now. Takes nothing. */
  refusal(claims: readonly Claim[]): Promise<Refusal | undefined>;
}

/** In the broker's SQLite file, and in that of every other broker of its cluster. */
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

/** The steps behind `ReservationStore`. */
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

  /** For the stores of this broker that take something in the same transaction: it is theirs, and open. */
  within(writes: readonly Write[]): void {
    for (const write of writes) this.#one(write);
  }

  reserve(claims: readonly Claim[], writes: readonly Write[]): Refusal | undefined {
    return this.#unlessUndone(() => {
      // Before the claims: a request is not told that there is no room where it has taken the last itself.
      this.within(writes.filter(({ kind }) => kind === 'own-request'));
      this.#take(claims);
      this.within(writes.filter(({ kind }) => kind !== 'own-request'));
    });
  }

  refusal(claims: readonly Claim[]): Refusal | undefined {
    return this.#unlessUndone(() => {
      // Nothing of it stays.
      this.#store.applying(() => this.#take(claims));
      throw new Undone(undefined);
    });
  }

  #unlessUndone(body: () => void): Refusal | undefined {
    try {
      this.#store.transaction(body);
      return undefined;
    } catch (error) {
      if (error instanceof Undone) return error.refusal;
      throw error;
    }
  }

  #take(claims: readonly Claim[]): void {
    for (const [i, claim] of claims.entries()) {
      const why =
        claim.kind === 'budget'
          ? this.#budgets.take(claim)
          : claim.kind === 'window'
            ? this.#windows.take(claim)
            : this.#guards.take(claim);
      if (why !== undefined) throw new Undone({ claim: i, why });
    }
  }

  #one(write: Write): void {
    switch (write.kind) {
      case 'own-request':
        if (this.#requests.isOvertaken(write.subject, write.id, write.by))
          throw new Failure('BUSY', 'another broker has gone on with the same request');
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

/** Ends a transaction that is to leave nothing behind. */
class Undone extends Error {
  readonly refusal: Refusal | undefined;
  constructor(refusal: Refusal | undefined) {
    super('nothing was taken');
    this.refusal = refusal;
  }
}
